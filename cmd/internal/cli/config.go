package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
	"go.yaml.in/yaml/v3"

	"shardstream/internal/values"
	"shardstream/internal/yamlfile"
)

// configFile resolves flags from the YAML file that --config names:
//
//	log-format: json            # for every command that has the flag
//	listen: 0.0.0.0:4567
//	dev:                        # only for "shardstream dev"
//	  stream: [orders:4, clicks]
//	cluster:
//	  recover: {broker: "10.0.0.1:7070"}
//
// It skips flags without an environment variable, such as --yes: they are not settings.
// It also skips flags whose environment variable is set, because the environment
// overrides the file, but kong asks resolvers first.
type configFile struct {
	path     string
	settings map[configKey]setting // nil until the file is read
	err      error                 // reported by Parser.Command, because kong would prefix an unrelated flag's name
}

// configKey is a flag's name in the section of a command.
type configKey struct {
	section *kong.Node
	name    string
}

type setting struct {
	key   string // with its sections, such as dev.listen
	line  int
	value any // the text as written, or a []any of such texts
}

// resolve returns the file's value for a flag, nil if there is none.
func (f *configFile) resolve(ctx *kong.Context, _ *kong.Path, flag *kong.Flag) (any, error) {
	if f.settings == nil {
		f.settings, f.path = make(map[configKey]setting), rootFlag(ctx, "config")
		if err := f.read(ctx.Model.Node); err != nil {
			f.err = fmt.Errorf("config file %s: %w", f.path, err)
		}
	}
	return f.find(ctx, flag).value, nil
}

// find returns the setting for a flag, or the zero setting.
func (f *configFile) find(ctx *kong.Context, flag *kong.Flag) setting {
	if f.err != nil || !isSetting(flag) || IsInEnvironment(flag) {
		return setting{}
	}
	// The command's own section overrides those of its parents.
	for n := ctx.Selected(); n != nil; n = n.Parent {
		if s, ok := f.settings[configKey{n, flag.Name}]; ok {
			return s
		}
	}
	return setting{}
}

// origin returns the variable or the key that has set a flag, "" if neither has.
func (f *configFile) origin(ctx *kong.Context, flag *kong.Flag) string {
	if IsOnCommandLine(ctx, flag) {
		return ""
	}
	if s := f.find(ctx, flag); s.value != nil {
		return fmt.Sprintf("%s in line %d of %s", s.key, s.line, f.path)
	}
	return variableOf(flag)
}

// addOrigin adds the variable or the key to an error that starts with a flag.
func (f *configFile) addOrigin(ctx *kong.Context, err error) error {
	first, _, _ := strings.Cut(err.Error(), " ")
	for _, flag := range ctx.Flags() {
		if origin := f.origin(ctx, flag); origin != "" && "--"+flag.Name == strings.TrimSuffix(first, ":") {
			return fmt.Errorf("%w; the value is from %s", err, origin)
		}
	}
	return err
}

// rootFlag returns the value of a flag that all commands have, also before kong has applied it.
func rootFlag(ctx *kong.Context, name string) (value string) {
	for _, flag := range ctx.Model.Flags {
		if flag.Name == name {
			value, _ = ctx.FlagValue(flag).(string)
		}
	}
	return value
}

func (f *configFile) read(root *kong.Node) error {
	if f.path == "" {
		return nil
	}
	text, err := os.ReadFile(f.path)
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return pathErr.Err
	}
	members, err := yamlfile.Read(text)
	if err != nil {
		return err
	}
	return f.addSection(root, "", members)
}

// addSection adds the settings of a command and its subcommands. Its error names all wrong keys.
func (f *configFile) addSection(n *kong.Node, prefix string, members []yamlfile.Member) error {
	var problems []string
	for _, m := range members {
		if err := f.add(n, prefix, m); err != nil {
			problems = append(problems, err.Error())
		}
	}
	if len(problems) > 0 {
		return errors.New(strings.Join(problems, "; "))
	}
	return nil
}

// add adds one key of command n's section: a subcommand's section, or a setting. prefix is the section's path, for messages.
func (f *configFile) add(n *kong.Node, prefix string, m yamlfile.Member) (err error) {
	at, flag := configKey{n, m.Name}, findSetting(n, m.Name)
	m.Name = prefix + m.Name
	s := setting{key: m.Name, line: m.Line, value: ""}
	child := slices.IndexFunc(n.Children, func(c *kong.Node) bool { return c.Name == at.name })
	switch {
	case child >= 0 && m.Value.Kind == yaml.MappingNode:
		members, err := m.Members()
		if err != nil {
			return err
		}
		return f.addSection(n.Children[child], m.Name+".", members)
	case child >= 0 && yamlfile.IsNull(m.Value):
		// This is an empty section or an empty setting: certs names a command and a flag.
	// No flag has this name, because the status is always 503. The files that release 1.4.0 generated have it
	// with that value, so it is ignored: their gateways must still start after an upgrade.
	case at.name == "failed-batch-status":
		if m.Value.Value == "503" {
			return nil
		}
		return m.Errorf("remove %s: a PutRecords call that stores nothing because of an outage always gets status 503", m.Name)
	case flag == nil && findSetting(n, values.Word(at.name)) != nil:
		return m.Errorf("unknown key %s: write %s", m.Name, values.Word(at.name))
	case flag == nil:
		return m.Errorf("unknown key %s", m.Name)
	case yamlfile.IsNull(m.Value):
		return m.Errorf("no value for %s: give one, or remove the key to get the default", m.Name)
	case m.Value.Kind == yaml.ScalarNode:
		s.value, err = m.Text()
	default:
		s.value, err = listOf(m, strings.Contains(flag.PlaceHolder, ":"))
	}
	f.settings[at] = s
	return err
}

// listOf returns the entries of a list. With pairs, the member "orders: 4" stands for the entry orders:4.
func listOf(m yamlfile.Member, pairs bool) (list []any, err error) {
	items := []yamlfile.Member{m}
	if m.Value.Kind == yaml.SequenceNode {
		items, _ = m.Items()
	}
	list = []any{}
	for _, item := range items {
		if !pairs || item.Value.Kind != yaml.MappingNode {
			text, err := item.Text()
			if err != nil {
				return nil, err
			}
			list = append(list, text)
			continue
		}
		members, err := item.Members()
		if err != nil {
			return nil, err
		}
		for _, pair := range members {
			text, err := pair.Text()
			if err != nil {
				return nil, err
			}
			list = append(list, strings.TrimSuffix(pair.Name+":"+text, ":"))
		}
	}
	return list, nil
}

// findSetting returns a flag with this name of the command, its parents or its subcommands, or nil.
func findSetting(n *kong.Node, name string) *kong.Flag {
	for _, command := range append(n.Leaves(false), n) {
		for _, flag := range slices.Concat(command.AllFlags(false)...) {
			if flag.Name == name && isSetting(flag) {
				return flag
			}
		}
	}
	return nil
}

// isSetting reports whether the flag may be in the file.
func isSetting(f *kong.Flag) bool { return f.Name != "config" && len(f.Envs) > 0 }
