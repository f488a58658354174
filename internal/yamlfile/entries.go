package yamlfile

import (
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"shardstream/internal/lazy"
	"shardstream/internal/values"
)

// This file finds out which entries an invalid file still contains. A server keeps using the last valid version of a file with
// keys or permissions, but an entry that the operator has removed must be revoked even if the edit has a mistake elsewhere. The
// caller compares the digests of the entries in use with those found here.

// Entries has the entries of a file's top-level lists, by the names of the lists. The name is "" if it is unknown.
type Entries map[string][]Position

// FindEntries returns the entries of a file that may be invalid. After a syntax error, it parses each entry on its own,
// so the result lacks only the entries that contain an error.
func FindEntries(text []byte) Entries {
	all := make(Entries)
	lists, err := Read(text)
	if err != nil {
		plain := strings.ReplaceAll(string(values.TextOf(text)), "\r\n", "\n")
		all.addFragments(slices.Concat(blockEntries(plain), flowEntries(plain)))
		return all
	}
	for _, list := range lists {
		all[list.Name] = nil
		items, _ := list.Items()
		for _, item := range items {
			all.add(list.Name, item)
		}
	}
	return all
}

func (e Entries) add(list string, item Member) {
	if fields, err := item.Members(); err == nil {
		e[list] = append(e[list], Position{item.Line, fields})
	}
}

// Digests returns the result of Position.Digest for each entry of a list. If the file lacks the list, its name may be
// misspelt, so all entries count.
func (e Entries) Digests(list string, fields ...string) map[string]bool {
	entries, exists := e[list]
	if !exists {
		entries = slices.Concat(slices.Collect(maps.Values(e))...)
	}
	digests := make(map[string]bool)
	for _, p := range slices.Concat(entries, e[""]) {
		digests[p.Digest(fields...)] = true
	}
	return digests
}

// Digest is like the function Digest for some fields of an entry, or by default for all.
func (p Position) Digest(fields ...string) string {
	isOther := func(m Member) bool { return len(fields) > 0 && !slices.Contains(fields, m.Name) }
	return make(digests).ofFields(slices.DeleteFunc(slices.Clone(p.members), isOther))
}

// fragment is the text of one entry, as an item of a list without indentation.
type fragment struct{ list, text string }

// addFragments parses each fragment, and adds the valid ones. A fragment that may have an alias (*name) is parsed after the
// earlier fragments that define anchors (&name), so it is the last item of the parsed list.
func (e Entries) addFragments(fragments []fragment) {
	anchors := "" // the earlier entries to which an alias may refer
	for _, f := range fragments {
		text := f.text
		if strings.Contains(text, "*") {
			text = anchors + text
		}
		var items []yaml.Node
		if yaml.Unmarshal([]byte(text), &items) != nil || len(items) == 0 {
			continue
		}
		e.add(f.list, Member{Value: target(&items[len(items)-1])})
		if anchorForm().MatchString(f.text) {
			anchors += f.text
		}
	}
}

var (
	anchorForm   = lazy.Regexp(`[\s\[{,]&\w`)
	listNameForm = lazy.Regexp(`^([\w-]+):\s*(#.*)?$`)
	// flowToken matches braces, and the strings and comments in which braces do not count.
	flowToken = lazy.Regexp(`"(?:[^"\\\n]|\\.)*"|'[^'\n]*'|(?m:^|\s)#.*|[{}]`)
)

// blockEntries returns the entries that begin with a dash. It goes by indentation alone, because the text is not valid YAML. A
// dash begins a new entry unless it is indented as far as the current entry's content. A line that is indented beyond the entry's
// dash, or with a tab, continues the entry. Any other line ends it, and may name the next list.
func blockEntries(text string) (all []fragment) {
	list, dashColumn := "", -1 // the column is -1 between entries
	for line := range strings.SplitSeq(text, "\n") {
		words := strings.TrimLeft(line, " \t")
		indent := line[:len(line)-len(words)]
		hasDash := words == "-" || strings.HasPrefix(words, "- ")
		switch isInside := dashColumn >= 0 && (len(indent) > dashColumn || strings.Contains(indent, "\t")); {
		case words == "" || words[0] == '#':
		case hasDash && (dashColumn < 0 || len(indent) < dashColumn+len("- ")):
			dashColumn = len(indent)
			all = append(all, fragment{list, words + "\n"})
		case isInside:
			all[len(all)-1].text += strings.TrimPrefix(line, strings.Repeat(" ", dashColumn)) + "\n"
		default:
			dashColumn = -1
			if name := listNameForm().FindStringSubmatch(line); name != nil {
				list = name[1]
			}
		}
	}
	return all
}

// flowEntries returns the entries in braces, as JSON has them, without the names of their lists. It skips those after a dash,
// which blockEntries finds.
func flowEntries(text string) (all []fragment) {
	var open []int
	for _, at := range flowToken().FindAllStringIndex(text, -1) {
		switch token := text[at[0]:at[1]]; {
		case token == "{":
			open = append(open, at[0])
		case token == "}" && len(open) > 0:
			start := open[len(open)-1]
			open = open[:len(open)-1]
			if !strings.HasSuffix(strings.TrimRight(text[:start], " "), "-") {
				all = append(all, fragment{text: "- " + text[start:at[1]] + "\n"})
			}
		}
	}
	return all
}
