package cli

import (
	"embed"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// The scripts know no command and contain no help text. They call CompleteCmd for each Tab.
//
//go:embed completion
var completionScripts embed.FS

// CompletionCmd is `shardstream completion`.
type CompletionCmd struct {
	Shell string `arg:"" enum:"bash,zsh,fish" help:"bash, zsh or fish."`
}

func (CompletionCmd) Help() string {
	return `The script completes commands, flags, their fixed values and file names. It never calls a server.

Examples:
  echo 'eval "$(shardstream completion bash)"' >> ~/.bashrc
  echo 'eval "$(shardstream completion zsh)"' >> ~/.zshrc   # below compinit
  shardstream completion fish > ~/.config/fish/completions/shardstream.fish`
}

func (c *CompletionCmd) Run(e *Env) error {
	script, err := completionScripts.ReadFile("completion/shardstream." + c.Shell)
	if err == nil {
		_, err = e.Stdout.Write(script)
	}
	return err
}

// CompleteCmd prints a line for each way to finish a command line: the word, and then a tab and its
// description if it has one. For --flag=VALUE, the word is only the value. Users have saved scripts of
// earlier releases, so this format must not change.
type CompleteCmd struct {
	Words []string `arg:"" sep:"none" help:"The words after the program's name. The last one is unfinished, and may be empty."`
}

// offerFiles is the only line if the shell must complete a file name.
const offerFiles = ":files"

func (c *CompleteCmd) Run(e *Env, command *kong.Context) error {
	for _, line := range complete(command.Model.Node, c.Words) {
		if _, err := fmt.Fprintln(e.Stdout, line); err != nil {
			return err
		}
	}
	return nil
}

func complete(n *kong.Node, words []string) (lines []string) {
	var awaited *kong.Flag // the next word is this flag's value
	arguments, flagsEnded, helping := 0, false, false
	last := words[len(words)-1]
	for _, word := range words[:len(words)-1] {
		switch {
		case awaited != nil:
			awaited = nil
		case !flagsEnded && word == "--":
			flagsEnded = true
		case !flagsEnded && strings.HasPrefix(word, "-"):
			if f := findFlag(n, word); f != nil && !f.IsBool() {
				awaited = f
			}
		case n.Parent == nil && word == "help": // its arguments are commands
			helping = true
		case n.Leaf():
			arguments++
		default:
			i := slices.IndexFunc(n.Children, func(c *kong.Node) bool { return c.Name == word || slices.Contains(c.Aliases, word) })
			if i < 0 {
				return nil
			}
			n = n.Children[i]
		}
	}
	isFlag := awaited == nil && !flagsEnded && strings.HasPrefix(last, "-")
	offer := func(word, help string) {
		if strings.HasPrefix(word, last) {
			lines = append(lines, word+"\t"+firstSentence(help))
		}
	}
	switch name, value, hasValue := strings.Cut(last, "="); {
	case awaited != nil:
		return completeValue(awaited.Value, last)
	case isFlag && hasValue:
		if f := findFlag(n, name); f != nil {
			return completeValue(f.Value, value)
		}
	case isFlag:
		for _, f := range slices.Concat(n.AllFlags(true)...) {
			offer("--"+f.Name, f.Help)
			if f.Tag.Negatable != "" {
				offer("--no-"+f.Name, "The opposite of --"+f.Name)
			}
		}
	case !n.Leaf():
		for _, c := range visibleCommands(n) {
			offer(c.Name, c.Help)
		}
	case !helping:
		for i, p := range n.Positional {
			if i == arguments || i < arguments && p.IsCumulative() {
				return completeValue(p, last)
			}
		}
	}
	return lines
}

func findFlag(n *kong.Node, word string) *kong.Flag {
	for _, f := range slices.Concat(n.AllFlags(false)...) {
		name, long := strings.CutPrefix(word, "--")
		if long && (name == f.Name || slices.Contains(f.Aliases, name)) || word == "-"+string(f.Short) {
			return f
		}
	}
	return nil
}

// pathNames matches the placeholders and arguments whose value can be a path.
var pathNames = regexp.MustCompile(`^(FILE|DIR|LOCATION|COMMAND)\b`)

func completeValue(v *kong.Value, prefix string) []string {
	if pathNames.MatchString(placeholder(v)) {
		return []string{offerFiles}
	}
	return slices.DeleteFunc(choices(v), func(word string) bool { return !strings.HasPrefix(word, prefix) })
}

// firstSentence returns the start of a help text, as one line without tabs.
func firstSentence(help string) string {
	first, _, _ := strings.Cut(strings.Join(strings.Fields(help), " ")+" ", ". ")
	return strings.TrimSpace(first)
}
