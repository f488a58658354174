package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"shardstream/internal/typo"
)

// synonyms has the words that other tools use for a command.
var synonyms = map[string]string{
	"list":     "ls",
	"delete":   "rm del remove destroy drop",
	"remove":   "rm delete",
	"clear":    "rm delete remove",
	"create":   "add new",
	"init":     "create new",
	"describe": "show info get status",
	"status":   "show info describe health",
	"check":    "verify",
	"verify":   "check",
	"rewind":   "reset seek",
	"scale":    "resize reshard",
	"stream":   "topic",
	"put":      "produce publish send write",
	"tail":     "consume read get cat",
	"search":   "find grep",
	"dev":      "start serve server",
}

// explainUnknownCommand replaces kong's error for a word that is no command. Kong compares only
// the letters, and would answer undelete with delete. Other errors stay as they are.
func explainUnknownCommand(command *kong.Context, err error) error {
	n := selectedNode(command)
	rest := command.Path[len(command.Path)-1].Remainder()
	if n.Leaf() || len(rest) == 0 || !strings.HasPrefix(err.Error(), "unexpected argument "+rest[0]) {
		return err
	}
	var paths []string
	for _, c := range similarCommands(command.Model.Node, n, strings.ToLower(rest[0])) {
		paths = append(paths, "'"+CommandPath(c)+"'")
	}
	switch {
	case len(paths) > 0:
		return fmt.Errorf("unknown command %q; did you mean %s?", rest[0], strings.Join(paths, " or "))
	case n.Parent == nil:
		return fmt.Errorf("unknown command %q", rest[0])
	}
	for _, c := range visibleCommands(n) {
		paths = append(paths, c.Name)
	}
	return fmt.Errorf("unknown command %q; the commands are %s", rest[0], strings.Join(paths, ", "))
}

// similarCommands returns the commands that somebody may mean by a word that follows the command n.
func similarCommands(root, n *kong.Node, word string) []*kong.Node {
	verb, noun, _ := strings.Cut(word, "-") // as in the AWS CLI's list-streams
	means := func(word string, c *kong.Node) bool {
		return word == c.Name || slices.Contains(strings.Fields(synonyms[c.Name]), word)
	}
	for _, matches := range []func(c *kong.Node) bool{
		func(c *kong.Node) bool { return c.Parent == n && means(word, c) },
		func(c *kong.Node) bool { return (n == root || c.Parent == root) && word == c.Name },
		func(c *kong.Node) bool {
			return c.Parent == n && (typo.Between(word, c.Name) || len(word) > 1 && strings.HasPrefix(c.Name, word))
		},
		func(c *kong.Node) bool { return n == root && means(verb, c) && typo.Between(noun, c.Parent.Name) },
		func(c *kong.Node) bool { return c.Parent == n && means(verb, c) },
	} {
		if found := slices.DeleteFunc(withSubcommands(root)[1:], func(c *kong.Node) bool { return !matches(c) }); len(found) > 0 {
			return found
		}
	}
	return nil
}
