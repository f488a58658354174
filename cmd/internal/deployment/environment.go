package deployment

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"shardstream/internal/lazy"
	"shardstream/internal/values"
)

var (
	// typedAssignment matches a line as an operator may write it, also in a shell's syntax.
	typedAssignment = lazy.Regexp(`^(?:export\s+)?([A-Za-z_]\w*)\s*=\s*(.*)$`)
	// typedValue matches the values that mean the same to systemd and to a shell, and a comment after them.
	typedValue = lazy.Regexp(`^('[^']*'|"(?:[^"\\$]|\\.)*"|[^\s\pZ'"“”‘’\\$#][^\s\pZ'"\\$]*|)(?:\s+#.*)?$`)

	// systemdAssignment matches an assignment as systemd reads it. Its groups are the name, and the value in single quotes, in
	// double quotes, or without quotes. plainEscape and quotedEscape match the backslash escapes in an unquoted and in a
	// double-quoted value.
	systemdAssignment = lazy.Regexp(`(?m)^[ \t]*([A-Za-z_]\w*)[ \t]*=[ \t]*(?:'([^']*)'|"((?s:[^"\\]|\\.)*)"|((?s:[^\n\\]|\\.)*))`)
	plainEscape       = lazy.Regexp(`\\(?:\n|(.))`)
	quotedEscape      = lazy.Regexp("\\\\(?:\n|([\"\\\\$`]))")
)

// normalizeEnvironment converts an environment file to the syntax of systemd, which would ignore a line with "export" or a
// byte order mark, and take a trailing comment for part of the value. Its errors contain no values.
func normalizeEnvironment(text []byte) ([]byte, error) {
	lines := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(values.TextOf(text))), "\n")
	normal := []byte{}
	for i, line := range lines {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' || line[0] == ';' {
			continue
		}
		assignment := typedAssignment().FindStringSubmatch(line)
		if assignment == nil {
			return nil, fmt.Errorf("line %d: want NAME=value", i+1)
		}
		name, value := assignment[1], typedValue().FindStringSubmatch(assignment[2])
		switch {
		case value == nil:
			return nil, fmt.Errorf("line %d: put the value of %s in single quotes, on one line; systemd expands no variables", i+1, name)
		case !utf8.ValidString(value[1]) || strings.ContainsFunc(value[1], isInvisible):
			return nil, fmt.Errorf("line %d: the value of %s has an invisible character, or is not UTF-8", i+1, name)
		case name == "SHARDSTREAM_DATA_DIR":
			return nil, fmt.Errorf("line %d: remove %s, and set data-dir in %s", i+1, name, settingsFile)
		case slices.ContainsFunc(plannedKeys, func(key string) bool { return variableOf(key) == name }):
			return nil, fmt.Errorf("line %d: remove %s, which 'cluster init' sets for each machine", i+1, name)
		}
		normal = fmt.Appendf(normal, "%s=%s\n", name, value[1])
	}
	return normal, nil
}

func isInvisible(r rune) bool { return !unicode.IsGraphic(r) && r != '\t' }

func variableOf(key string) string {
	return "SHARDSTREAM_" + strings.ToUpper(strings.ReplaceAll(key, "-", "_"))
}

// parseEnvironment returns NAME=value for each variable that systemd reads from an environment file.
func parseEnvironment(text string) (variables []string) {
	for _, m := range systemdAssignment().FindAllStringSubmatch(text, -1) {
		name, singleQuoted := m[1], m[2]
		doubleQuoted := quotedEscape().ReplaceAllString(m[3], "$1")
		plain := plainEscape().ReplaceAllString(strings.TrimSpace(m[4]), "$1")
		variables = append(variables, name+"="+singleQuoted+doubleQuoted+plain)
	}
	return variables
}
