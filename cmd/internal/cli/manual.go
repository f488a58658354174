package cli

import (
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"
)

// ManualCmd is `shardstream manual`.
type ManualCmd struct {
	Format string `enum:"man,markdown" default:"man" env:"-" help:"man for the man page, or markdown for tables of all commands and flags."`
}

func (c *ManualCmd) Run(e *Env, command *kong.Context) error {
	text := markdownPage(command.Model.Node)
	if c.Format == "man" {
		text = manPage(command.Model.Node, e.Build)
	}
	_, err := io.WriteString(e.Stdout, text)
	return err
}

// entry describes a flag or an argument in plain text.
type entry struct{ term, text string }

const manualNote = "A command's --help names each flag's environment variable. Only flags that have one can be keys in the config file."

// describeFlags returns the visible flags that a command declares. Its subcommands have them too.
func describeFlags(n *kong.Node) (flags []entry) {
	for _, f := range n.Flags {
		if !f.Hidden {
			flags = append(flags, describeFlag(f))
		}
	}
	return flags
}

func visibleCommands(n *kong.Node) []*kong.Node {
	return slices.DeleteFunc(slices.Clone(n.Children), func(c *kong.Node) bool { return c.Hidden })
}

// withSubcommands returns n and all visible commands below it, in the order of the help.
func withSubcommands(n *kong.Node) []*kong.Node {
	all := []*kong.Node{n}
	for _, c := range visibleCommands(n) {
		all = append(all, withSubcommands(c)...)
	}
	return all
}

// synopsis returns a command with its arguments, such as "queue restore QUEUE [ID...]".
func synopsis(n *kong.Node) string {
	words := []string{CommandPath(n)}
	for _, p := range n.Positional {
		word := placeholder(p)
		if p.IsCumulative() {
			word += "..."
		}
		if !p.Required {
			word = "[" + word + "]"
		}
		words = append(words, word)
	}
	if !n.Leaf() {
		words = append(words, "COMMAND")
	}
	return strings.Join(words, " ")
}

// describeCommand returns a command's first line of help, and its other names.
func describeCommand(n *kong.Node) string {
	if len(n.Aliases) == 0 {
		return n.Help
	}
	return n.Help + " Alias: " + strings.Join(n.Aliases, ", ") + "."
}

func describeFlag(f *kong.Flag) entry {
	term, text := "--"+f.Name, f.Help
	if f.Tag.Negatable != "" {
		term = "--[no-]" + f.Name
	}
	if f.Short != 0 {
		term = fmt.Sprintf("-%c, %s", f.Short, term)
	}
	for _, alias := range f.Aliases {
		term += ", --" + alias
	}
	if !f.IsBool() {
		term += " " + placeholder(f.Value)
	}
	if f.IsSlice() && f.Tag.Sep != -1 {
		term += string(f.Tag.Sep) + "..."
	}
	if f.Default != "" && !strings.Contains(f.OrigHelp, "${default}") {
		text += " Default: " + f.Default + "."
	}
	if f.Required {
		text += " Required."
	}
	return entry{term, text}
}

// placeholder returns the word that stands for the value of a flag or an argument.
func placeholder(v *kong.Value) string {
	t := v.Target.Type()
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	switch {
	case v.Flag == nil:
	case v.Flag.PlaceHolder != "":
		return v.Flag.PlaceHolder
	case v.Enum != "":
		return strings.Join(choices(v), "|")
	case t == reflect.TypeFor[time.Duration]():
		return "DURATION"
	case reflect.Zero(t).CanInt() || reflect.Zero(t).CanUint() || reflect.Zero(t).CanFloat():
		return "N"
	}
	return strings.ToUpper(v.Name)
}

// choices returns the values of an enum, without the empty one.
func choices(v *kong.Value) []string {
	return slices.DeleteFunc(v.EnumSlice(), func(word string) bool { return word == "" })
}
