package cli

import (
	"fmt"
	"reflect"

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
