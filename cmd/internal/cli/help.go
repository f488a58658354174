package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"shardstream/internal/typo"
)

// HelpCmd is `shardstream help`.
type HelpCmd struct {
	Words []string `arg:"" name:"command" optional:"" help:"The command, such as 'stream scale' (default: list all commands)."`
}

func (HelpCmd) Help() string {
	return `Examples:
  shardstream help put
  shardstream help stream scale`
}

func (c *HelpCmd) Run(command *kong.Context) error {
	topic, err := kong.Trace(command.Kong, c.Words)
	if err != nil {
		return err
	}
	if topic.Error != nil {
		return usageError{explainUnknownCommand(topic, topic.Error)}
	}
	return topic.PrintUsage(false)
}

// selectedNode returns the last command that the parser has recognised, or the program.
func selectedNode(command *kong.Context) *kong.Node {
	if n := command.Selected(); n != nil {
		return n
	}
	return command.Model.Node
}

// Group is a heading of the help with its commands or flags. Spaces separate the names, and a name with a final * is a prefix.
type Group struct{ Title, Names string }

// HelpGroups has the headings of the program's help.
type HelpGroups struct {
	Commands []Group
	Flags    map[string][]Group // by the path of a command or of its parent
	Shared   []Group            // of flags; they end the help of every command
}

// print arranges the model for reading, and lets kong print it. No command runs afterwards.
func (h HelpGroups) print(options kong.HelpOptions, command *kong.Context) error {
	n := selectedNode(command)
	flags := h.FlagsOf(n)
	for _, f := range flags {
		if f.PlaceHolder == "" && f.Default == "" { // kong would print the name of a Go type
			f.PlaceHolder, f.HasDefault = placeholder(f.Value), false
		}
	}
	for p := n; p != nil; p = p.Parent {
		p.Flags, p.Aliases = nil, nil
	}
	n.Flags = flags
	if n.Parent == nil {
		n.Children = arrange(visibleCommands(n), h.Commands, func(c *kong.Node) (string, **kong.Group) { return c.Name, &c.Group })
	}
	options.FlagsLast = true
	return kong.DefaultHelpPrinter(options, command)
}

// FlagsOf returns the visible flags of a command and its parents, with their groups and in the order of the help.
func (h HelpGroups) FlagsOf(n *kong.Node) []*kong.Flag {
	var groups []Group
	for p := n; p != nil && groups == nil; p = p.Parent {
		groups = h.Flags[CommandPath(p)]
	}
	return arrange(slices.Concat(n.AllFlags(true)...), slices.Concat(groups, h.Shared),
		func(f *kong.Flag) (string, **kong.Group) { return f.Name, &f.Group })
}

// arrange puts each item into the first group that names it, and sorts the items as the groups name them.
// Items without a group come first. It overwrites items.
func arrange[T any](items []T, groups []Group, fields func(T) (name string, group **kong.Group)) []T {
	var sorted []T
	for _, g := range groups {
		heading := &kong.Group{Key: g.Title, Title: g.Title + ":"}
		for pattern := range strings.FieldsSeq(g.Names) {
			prefix, isPrefix := strings.CutSuffix(pattern, "*")
			items = slices.DeleteFunc(items, func(item T) bool {
				name, group := fields(item)
				if name != pattern && !(isPrefix && strings.HasPrefix(name, prefix)) {
					return false
				}
				*group, sorted = heading, append(sorted, item)
				return true
			})
		}
	}
	return append(items, sorted...)
}

// failParse reports a command line that the parser has refused, and returns the exit status.
func failParse(parser *kong.Kong, err error) int {
	parse, ok := errors.AsType[*kong.ParseError](err)
	if !ok || parse.Context == nil {
		return failUsage(parser.Stderr, err, "")
	}
	n := selectedNode(parse.Context)
	if !n.Leaf() && parse.Context.Error == nil && strings.HasPrefix(err.Error(), "expected ") { // the subcommand is missing
		parser.Stdout = parser.Stderr
		_ = parse.Context.PrintUsage(false)
		return ExitUsage
	}
	return failUsage(parser.Stderr, explainUnknownCommand(parse.Context, err), CommandPath(n))
}

// explainUnknownCommand replaces kong's error for a word that is no command, because kong would suggest delete for undelete.
// Other errors stay as they are.
func explainUnknownCommand(command *kong.Context, err error) error {
	n := selectedNode(command)
	rest := command.Path[len(command.Path)-1].Remainder()
	if n.Leaf() || len(rest) == 0 || !strings.HasPrefix(err.Error(), "unexpected argument "+rest[0]) {
		return err
	}
	var names []string
	for _, c := range visibleCommands(n) {
		if typo.Between(strings.ToLower(rest[0]), c.Name) {
			return fmt.Errorf("unknown command %q; did you mean '%s'?", rest[0], CommandPath(c))
		}
		names = append(names, c.Name)
	}
	return fmt.Errorf("unknown command %q; the commands are %s", rest[0], strings.Join(names, ", "))
}
