package main

import (
	"errors"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

type helpCmd struct {
	Words []string `arg:"" name:"command" optional:"" help:"The command, such as 'stream scale' (default: list all commands)."`
}

func (helpCmd) Help() string {
	return `Examples:
  shardstream help put
  shardstream help stream scale`
}

func (c *helpCmd) Run(command *kong.Context) error {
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

// printHelp arranges the model for reading, and lets kong print it. No command runs afterwards.
func printHelp(options kong.HelpOptions, command *kong.Context) error {
	n := selectedNode(command)
	flags := groupFlags(n)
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
		n.Children = arrange(visibleCommands(n), commandGroups, func(c *kong.Node) (string, **kong.Group) { return c.Name, &c.Group })
	}
	options.FlagsLast = true
	return kong.DefaultHelpPrinter(options, command)
}

// groupFlags returns the visible flags of a command and its parents, with their groups and in the order of the help.
func groupFlags(n *kong.Node) []*kong.Flag {
	var groups []helpGroup
	for p := n; p != nil && groups == nil; p = p.Parent {
		groups = flagGroups[commandPath(p)]
	}
	return arrange(slices.Concat(n.AllFlags(true)...), slices.Concat(groups, sharedFlagGroups),
		func(f *kong.Flag) (string, **kong.Group) { return f.Name, &f.Group })
}

// arrange puts each item into the first group that names it, and sorts the items as the groups name them.
// Items without a group come first. It overwrites items.
func arrange[T any](items []T, groups []helpGroup, fields func(T) (name string, group **kong.Group)) []T {
	var sorted []T
	for _, g := range groups {
		heading := &kong.Group{Key: g.title, Title: g.title + ":"}
		for pattern := range strings.FieldsSeq(g.names) {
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
		return exitUsage
	}
	return failUsage(parser.Stderr, explainUnknownCommand(parse.Context, err), commandPath(n))
}
