package yamlfile

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"sort"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"shardstream/internal/values"
)

// Read parses a file of one document, and returns its members.
func Read(text []byte) ([]Member, error) {
	text = values.TextOf(text)
	d := yaml.NewDecoder(bytes.NewReader(text))
	var first yaml.Node
	if err := d.Decode(&first); err == io.EOF {
		return nil, nil
	} else if err != nil {
		return nil, syntaxError(err, text)
	}
	for {
		var next yaml.Node
		switch err := d.Decode(&next); {
		case err == io.EOF:
			return Member{Name: "the file", Line: first.Content[0].Line, Value: first.Content[0]}.Members()
		case err != nil:
			return nil, fmt.Errorf("the file has more than one document, or wrong indentation: %w", syntaxError(err, text))
		case !IsNull(next.Content[0]):
			return nil, fmt.Errorf("line %d: the file has more than one document: remove the line --- between them", next.Line)
		}
	}
}

// Member is a name with its value. The value is never an alias.
type Member struct {
	Name  string
	Line  int
	Value *yaml.Node
}

// Errorf returns an error that starts with the member's line.
func (m Member) Errorf(format string, args ...any) error {
	return fmt.Errorf("line %d: %s", m.Line, withoutKeys(fmt.Sprintf(format, args...)))
}

// Members returns the members of the value in the order of their lines, with those that << merges.
func (m Member) Members() ([]Member, error) {
	if m.Value.Kind != yaml.MappingNode && !IsNull(m.Value) {
		return nil, m.Errorf("%s must have fields of the form NAME: VALUE", m.Name)
	}
	lines := make(map[string]int)
	for pair := range slices.Chunk(m.Value.Content, 2) {
		name := Member{Line: pair[0].Line, Value: target(pair[0])}
		if name.Value.Kind != yaml.ScalarNode {
			return nil, name.Errorf("want a name before the colon; a value that starts with { or [ needs quotes")
		}
		if line, twice := lines[name.Value.Value]; twice {
			return nil, name.Errorf("%s is already defined in line %d", name.Value.Value, line)
		}
		lines[name.Value.Value] = name.Line
	}
	var nodes map[string]yaml.Node
	if m.Value.Decode(&nodes) != nil {
		return nil, m.Errorf("%s has a << that can't be merged: want an alias of other fields, such as <<: *common", m.Name)
	}
	var members []Member
	for name, n := range nodes {
		members = append(members, Member{name, cmp.Or(lines[name], n.Line), target(&n)})
	}
	slices.SortFunc(members, func(a, b Member) int { return cmp.Or(a.Line-b.Line, strings.Compare(a.Name, b.Name)) })
	return members, nil
}

// Items returns the entries of a list, without those that are null.
func (m Member) Items() ([]Member, error) {
	if m.Value.Kind != yaml.SequenceNode {
		return nil, m.Errorf("%s must be a list: put it in [ ], or start the line of each entry with -", m.Name)
	}
	var items []Member
	for _, n := range m.Value.Content {
		if !IsNull(n) {
			items = append(items, Member{"an entry of " + m.Name, n.Line, target(n)})
		}
	}
	return items, nil
}

// Text returns a single value as it is written, so 010 and 1.10 stay as they are. Null is "".
func (m Member) Text() (text string, err error) {
	if m.Value.Kind != yaml.ScalarNode || m.Value.Decode(&text) != nil {
		return "", m.Errorf("%s must be a single value; put it in quotes if it has brackets or a colon", m.Name)
	}
	return text, nil
}

// IsNull reports whether a node has no value.
func IsNull(n *yaml.Node) bool { return n.ShortTag() == "!!null" }

// target returns the node to which an alias refers, or else n.
func target(n *yaml.Node) *yaml.Node { return cmp.Or(n.Alias, n) }

// parserNoise matches the prefix of the parser's errors, and the name of an unknown anchor, which may be a secret.
var parserNoise = regexp.MustCompile(`^yaml: (line \d+: )?|'.*' referenced`)

// syntaxError returns the parser's error with the line of the mistake.
func syntaxError(err error, text []byte) error {
	lines := strings.Split(string(text), "\n")
	if i := slices.IndexFunc(lines, isNotUTF8); i >= 0 {
		return fmt.Errorf("line %d: this is not UTF-8: save the file as UTF-8", i+1)
	}
	// The parser's error names the start of the enclosing block, or no line. So search for the shortest prefix of the file that
	// fails with the same error: its last line has the mistake.
	line := 1 + sort.Search(len(lines)-1, func(i int) bool { return failsWith(err, lines[:i+1]) })
	return fmt.Errorf("line %d: the YAML here or below is not valid: %s; use plain spaces instead of tabs or no-break spaces, "+
		"and quote values that have special characters", line, withoutKeys(parserNoise.ReplaceAllString(err.Error(), "")))
}

// isNotUTF8 reports whether a line is in another encoding. UTF-16 without a byte order mark has NUL bytes.
func isNotUTF8(line string) bool { return !utf8.ValidString(line) || strings.Contains(line, "\x00") }

func failsWith(want error, lines []string) bool {
	d := yaml.NewDecoder(strings.NewReader(strings.Join(lines, "\n") + "\n"))
	for {
		if err := d.Decode(new(yaml.Node)); err != nil {
			return err.Error() == want.Error()
		}
	}
}

// longWord matches what may be a secret key. An error quotes the names of fields, and a misplaced secret can be taken for a name.
var longWord = regexp.MustCompile(`[A-Za-z0-9+/=]{40,}`)

// withoutKeys returns a message as one line, and without what may be a secret key.
func withoutKeys(message string) string {
	return longWord.ReplaceAllString(strings.Join(strings.Fields(message), " "), "a value")
}
