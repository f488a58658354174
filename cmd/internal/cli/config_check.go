package cli

import (
	"fmt"
	"os"
	"reflect"
	"slices"

	"github.com/alecthomas/kong"

	"shardstream/internal/yamlfile"
)

// CheckSyntax returns an error if a config file for other commands of this program has an unknown key or a malformed value.
// Such a file is wrong on any machine. Whether a server can start is a question for StartupCheckFlag.
func CheckSyntax(command *kong.Context, text []byte) error {
	// The running command's parser may have skipped the other commands.
	parser, err := NewParser(reflect.New(command.Model.Target.Type()).Interface())
	if err != nil {
		return err
	}
	members, err := yamlfile.Read(text)
	if err != nil {
		return err
	}
	file := configFile{settings: make(map[configKey]setting)}
	if err := file.addSection(parser.Model.Node, "", members); err != nil {
		return err
	}
	for at, s := range file.settings {
		flag := findSetting(at.section, at.name)
		word, isText := s.value.(string)
		if flag == nil || flag.IsSlice() {
			continue
		}
		if !isText {
			return fmt.Errorf("line %d: %s: want one value, not a list", s.line, s.key)
		}
		if _, _, err := convert(flag.Value, word); err != nil {
			return fmt.Errorf("line %d: %s: %w", s.line, s.key, err)
		}
	}
	return nil
}

// ConfiguredServers returns the servers that the file of --config has settings for. Those are the servers with a section. A
// top-level key that none of them takes adds one more: of the servers with that flag, the one that takes the most top-level
// keys, or the first in servers after a tie. A key for the connection adds none, because it may be meant for client commands.
func (p *Parser) ConfiguredServers(servers []string) (configured []string, _ error) {
	if info, err := os.Stat(p.file.path); err == nil && !info.Mode().IsRegular() {
		return nil, Usagef("--config %s: want a regular file, because each server's check reads it again", p.file.path)
	}
	root := p.Model.Node
	var topLevel []string
	for at := range p.file.settings {
		switch {
		case at.section == root:
			topLevel = append(topLevel, at.name)
		case at.section.Parent == root && slices.Contains(servers, at.section.Name):
			configured = append(configured, at.section.Name)
		}
	}
	hasFlag := func(server, name string) bool {
		i := slices.IndexFunc(root.Children, func(n *kong.Node) bool { return n.Name == server })
		return slices.ContainsFunc(root.Children[i].Flags, func(f *kong.Flag) bool { return f.Name == name })
	}
	keysOf := func(server string) []string {
		return slices.DeleteFunc(slices.Clone(topLevel), func(name string) bool { return !hasFlag(server, name) })
	}
	for _, name := range slices.Sorted(slices.Values(topLevel)) {
		takesKey := func(server string) bool { return hasFlag(server, name) }
		candidates := slices.DeleteFunc(slices.Clone(servers), func(server string) bool { return !takesKey(server) })
		mayBeForClients := slices.Contains(connectionSettings, name)
		if len(candidates) > 0 && !mayBeForClients && !slices.ContainsFunc(configured, takesKey) {
			configured = append(configured, slices.MaxFunc(candidates, func(a, b string) int { return len(keysOf(a)) - len(keysOf(b)) }))
		}
	}
	slices.Sort(configured)
	return slices.Compact(configured), nil
}
