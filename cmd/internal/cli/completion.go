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

// complete returns the ways to finish the last word of a command line.
func complete(root *kong.Node, words []string) []string {
	last := words[len(words)-1]
	at, ok := positionAfter(root, words[:len(words)-1])
	switch {
	case !ok:
		return nil
	case at.awaited != nil:
		return completeValue(at.awaited.Value, last)
	case !at.flagsEnded && strings.HasPrefix(last, "-"):
		return completeFlag(at.command, last)
	case !at.command.Leaf():
		return completeCommand(at.command, last)
	case at.helping:
		return nil
	}
	return completeArgument(at.command, at.arguments, last)
}

// A linePosition describes what the finished words of a command line allow next.
type linePosition struct {
	command    *kong.Node
	awaited    *kong.Flag // the next word is this flag's value
	arguments  int        // the number of positional arguments so far
	flagsEnded bool       // by "--"
	helping    bool       // the command is help, whose arguments are commands
}

// positionAfter follows the finished words of a command line. ok is false if they name an unknown command.
func positionAfter(root *kong.Node, words []string) (at linePosition, ok bool) {
	at.command = root
	for _, word := range words {
		switch {
		case at.awaited != nil:
			at.awaited = nil
		case !at.flagsEnded && word == "--":
			at.flagsEnded = true
		case !at.flagsEnded && strings.HasPrefix(word, "-"):
			if f := findFlag(at.command, word); f != nil && !f.IsBool() {
				at.awaited = f
			}
		case at.command.Parent == nil && word == "help":
			at.helping = true
		case at.command.Leaf():
			at.arguments++
		default:
			children := at.command.Children
			i := slices.IndexFunc(children, func(c *kong.Node) bool { return c.Name == word || slices.Contains(c.Aliases, word) })
			if i < 0 {
				return at, false
			}
			at.command = children[i]
		}
	}
	return at, true
}

// completeFlag completes the name of a flag, or the value in --flag=VALUE.
func completeFlag(n *kong.Node, prefix string) (lines []string) {
	if name, value, hasValue := strings.Cut(prefix, "="); hasValue {
		if f := findFlag(n, name); f != nil {
			return completeValue(f.Value, value)
		}
		return nil
	}
	for _, f := range slices.Concat(n.AllFlags(true)...) {
		lines = appendOffer(lines, prefix, "--"+f.Name, f.Help)
		if f.Tag.Negatable != "" {
			lines = appendOffer(lines, prefix, "--no-"+f.Name, "The opposite of --"+f.Name)
		}
	}
	return lines
}

func completeCommand(n *kong.Node, prefix string) (lines []string) {
	for _, c := range visibleCommands(n) {
		lines = appendOffer(lines, prefix, c.Name, c.Help)
	}
	return lines
}

// completeArgument completes the positional argument with the given index.
func completeArgument(n *kong.Node, index int, prefix string) []string {
	for i, p := range n.Positional {
		if i == index || (i < index && p.IsCumulative()) {
			return completeValue(p, prefix)
		}
	}
	return nil
}

// appendOffer appends the line for a word if the word starts with prefix.
func appendOffer(lines []string, prefix, word, help string) []string {
	if !strings.HasPrefix(word, prefix) {
		return lines
	}
	return append(lines, word+"\t"+firstSentence(help))
}

func findFlag(n *kong.Node, word string) *kong.Flag {
	for _, f := range slices.Concat(n.AllFlags(false)...) {
		name, long := strings.CutPrefix(word, "--")
		isLongForm := long && (name == f.Name || slices.Contains(f.Aliases, name))
		if isLongForm || word == "-"+string(f.Short) {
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
