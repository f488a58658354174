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
	m := newManual(command.Model.Node)
	text := m.markdown()
	if c.Format == "man" {
		text = m.roff(e.Build)
	}
	_, err := io.WriteString(e.Stdout, text)
	return err
}

// manual is what the help says about all visible commands. Each flag stands once.
type manual struct {
	root     *kong.Node
	global   []entry
	shared   []flagSet
	ownFlags map[*kong.Node][]entry
	also     map[*kong.Node][]string // the names of a command's shared flags
}

// entry describes a flag or an argument in plain text.
type entry struct{ term, text string }

// flagSet holds flags that the same commands share.
type flagSet struct {
	commands []string
	flags    []entry
}

const manualNote = "A command's --help names each flag's environment variable. Only flags that have one can be keys in the config file."

func newManual(root *kong.Node) *manual {
	m := &manual{root: root, ownFlags: map[*kong.Node][]entry{}, also: map[*kong.Node][]string{}}
	for _, f := range root.AllFlags(true)[0] {
		m.global = append(m.global, describeFlag(f))
	}
	flagsOf := func(n *kong.Node) []*kong.Flag { return slices.Concat(n.AllFlags(true)[1:]...) }
	users := map[entry][]*kong.Node{}
	for _, n := range root.Leaves(true) {
		for _, f := range flagsOf(n) {
			users[describeFlag(f)] = append(users[describeFlag(f)], n)
		}
	}
	for _, n := range root.Leaves(true) {
		for _, f := range flagsOf(n) {
			flag := describeFlag(f)
			if len(users[flag]) == 1 {
				m.ownFlags[n] = append(m.ownFlags[n], flag)
				continue
			}
			m.also[n] = append(m.also[n], "--"+f.Name)
			if users[flag][0] == n {
				m.share(flag, commandNames(root, users[flag]))
			}
		}
	}
	return m
}

func (m *manual) share(flag entry, commands []string) {
	i := slices.IndexFunc(m.shared, func(s flagSet) bool { return slices.Equal(s.commands, commands) })
	if i < 0 {
		i, m.shared = len(m.shared), append(m.shared, flagSet{commands: commands})
	}
	m.shared[i].flags = append(m.shared[i].flags, flag)
}

// commandNames names the given leaves below n. A parent's name stands for all its subcommands.
func commandNames(n *kong.Node, leaves []*kong.Node) (names []string) {
	for _, c := range visibleCommands(n) {
		lacks := func(leaf *kong.Node) bool { return !slices.Contains(leaves, leaf) }
		if c.Leaf() && !lacks(c) || !c.Leaf() && !slices.ContainsFunc(c.Leaves(true), lacks) {
			names = append(names, CommandPath(c))
		} else {
			names = append(names, commandNames(c, leaves)...)
		}
	}
	return names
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
