package yamlfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"shardstream/internal/lazy"
	"shardstream/internal/values"
)

var (
	lineForm      = lazy.Regexp(`[^\r\n]*(\r\n|\r|\n|$)`)
	lineEndForm   = lazy.Regexp(`\r\n|\r|\n`)
	emptyListForm = lazy.Regexp(`^([^:#]+:)[ \t]*(?:\[ *\]|~|(?i:null))`)
)

// Prepend returns a file's text with a new first entry in a top-level list, which it creates if necessary. It edits
// the text instead of encoding the document again, so comments, layout and line endings stay as they are.
func Prepend(text []byte, list string, entry any) ([]byte, error) {
	body := values.TextOf(text)
	byteOrderMark, isUTF8 := bytes.CutSuffix(text, body)
	if !isUTF8 {
		return nil, errors.New("this is not UTF-8: save the file as UTF-8")
	}
	members, err := Read(body)
	if err != nil {
		return nil, err
	}
	block, err := yaml.Marshal([]any{entry})
	if err != nil {
		return nil, err
	}
	var plain []any // the entry without its Go type
	if err := yaml.Unmarshal(block, &plain); err != nil {
		return nil, err
	}
	flow, err := json.Marshal(plain[0]) // a file in JSON must remain JSON
	if err != nil {
		return nil, err
	}

	e := editor{lines: lineForm().FindAllString(string(body), -1), lineEnd: cmp.Or(string(lineEndForm().Find(body)), "\n")}
	i := slices.IndexFunc(members, func(m Member) bool { return m.Name == list })
	switch {
	case i < 0:
		e.insertAfter(len(e.lines), "", list+":")
		e.insertAfter(len(e.lines), "  ", string(block))
	// YAML also counts Unicode's line separators, so its line numbers can exceed e.lines. Edit nothing, and let the check below
	// fail.
	case max(members[i].Line, members[i].Value.Line) > len(e.lines):
	case e.isFlow(members[i]):
		e.prependFlow(members[i].Value, string(flow))
	default:
		e.prependBlock(members[i], string(block))
	}
	edited := []byte(strings.Join(e.lines, ""))
	if !differsOnlyBy(body, edited, list, plain) {
		return nil, fmt.Errorf("can't add an entry to this layout of YAML: write %q on a line of its own, with its entries below", list+":")
	}
	return slices.Concat(byteOrderMark, edited), nil
}

// editor holds a file's lines with their endings. Its methods count lines from 1.
type editor struct {
	lines   []string
	lineEnd string
}

// insertAfter appends the lines of text to an element of e.lines, so that the numbers of the other lines stay valid.
func (e *editor) insertAfter(line int, indent, text string) {
	at := &e.lines[line-1]
	if *at != "" && strings.TrimRight(*at, "\r\n") == *at {
		*at += e.lineEnd
	}
	for added := range strings.Lines(text) {
		*at += indent + strings.TrimSuffix(added, "\n") + e.lineEnd
	}
}

// isFlow reports whether a list is in brackets that must stay. A plain "NAME: []" becomes a block instead.
func (e *editor) isFlow(list Member) bool {
	return list.Value.Style&yaml.FlowStyle != 0 && !strings.HasPrefix(e.lines[list.Line-1], list.Name+": []")
}

func (e *editor) prependFlow(list *yaml.Node, entry string) {
	if len(list.Content) > 0 {
		entry += ", "
	}
	line := []rune(e.lines[list.Line-1])
	start := min(list.Column-1, len(line))
	e.lines[list.Line-1] = string(line[:start]) + strings.Replace(string(line[start:]), "[", "["+entry, 1)
}

func (e *editor) prependBlock(list Member, entry string) {
	head := emptyListForm().ReplaceAllString(e.lines[list.Line-1], "$1")
	e.lines[list.Line-1] = head
	indent := indentOf(head) + "  "
	below := e.lines[list.Line:]
	first := slices.IndexFunc(below, func(line string) bool { return strings.HasPrefix(strings.TrimSpace(line), "-") })
	if len(list.Value.Content) > 0 && first >= 0 {
		indent = indentOf(below[first])
	}
	e.insertAfter(list.Line, indent, entry)
}

func indentOf(line string) string { return line[:len(line)-len(strings.TrimLeft(line, " "))] }

// differsOnlyBy reports whether after has the same data as before, except for new entries at the start of a list.
func differsOnlyBy(before, after []byte, list string, entries []any) bool {
	var want, got map[string]any
	if yaml.Unmarshal(before, &want) != nil || yaml.Unmarshal(after, &got) != nil {
		return false
	}
	if want == nil {
		want = make(map[string]any)
	}
	old, _ := want[list].([]any)
	want[list] = slices.Concat(entries, old)
	return reflect.DeepEqual(got, want)
}
