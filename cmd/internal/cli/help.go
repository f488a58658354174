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

// commonGroup has the flags of the program itself.
var commonGroup = &kong.Group{Key: "common", Title: "Flags of all commands:"}

// printHelp arranges the model for reading, and lets kong print it. No command runs afterwards.
func printHelp(options kong.HelpOptions, command *kong.Context) error {
	for _, f := range command.Model.Flags {
		f.Group = commonGroup
	}
	n := selectedNode(command)
	flags := slices.Concat(n.AllFlags(true)...)
	slices.SortStableFunc(flags, func(a, b *kong.Flag) int { return placeInHelp(a) - placeInHelp(b) })
	for _, f := range flags {
		if f.PlaceHolder == "" && f.Default == "" { // kong would print the name of a Go type
			f.PlaceHolder, f.HasDefault = placeholder(f.Value), false
		}
	}
	for p := n; p != nil; p = p.Parent {
		p.Flags, p.Aliases, p.Group = nil, nil, nil
	}
	n.Flags, n.Children = flags, visibleCommands(n)
	options.FlagsLast = true
	return kong.DefaultHelpPrinter(options, command)
}

// placeInHelp puts the groups that many commands have after a command's own groups.
func placeInHelp(f *kong.Flag) int {
	if f.Group == nil {
		return -1
	}
	return slices.Index([]string{"Connection:", commonGroup.Key}, f.Group.Key)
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
