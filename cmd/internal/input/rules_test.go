package input

import (
	"io"
	"strings"
	"testing"
)

func TestEachRowRuleDecidesItsExample(t *testing.T) {
	for i := range rowRules {
		rule := &rowRules[i]
		t.Run(rule.name, func(t *testing.T) {
			if got := decidingRowRule(factsOfLastRow(t, rule.example)); got != rule {
				t.Errorf("the rule %q decides %q", got.name, rule.example)
			}
			events := strings.Join(read(table(Table{HasNoTitle: true}, ""), strings.NewReader(rule.example)), "\n")
			isLeftOut, isDoubted := strings.Contains(events, "left out"), strings.Contains(events, "read as a row, although")
			if isLeftOut != (rule.kind != "") || isDoubted != (rule.warn != nil) {
				t.Errorf("%q gives:\n%s", rule.example, events)
			}
		})
	}
}

// factsOfLastRow reads a file with commas and no title up to its last row.
func factsOfLastRow(t *testing.T, content string) rowFacts {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	reader := table(Table{}, "")
	reader.Limit, reader.Warn = 100, func(string) {}
	f := &file{Reader: reader, yield: func(Record) bool { return true }, line: 1, warned: map[string]bool{}}
	must(f.open(strings.NewReader(content)))
	h, err := f.nextHeader(',')
	must(err)
	b := &body{file: f, header: h, columns: make([]column, len(h.names))}
	for {
		var r row
		must(f.readRow(&r, ',', false))
		switch {
		case !f.hasMore():
			facts, ok := b.factsOf(&r)
			if !ok {
				t.Fatalf("no rule sees the last row of %q", content)
			}
			return facts
		case r.isBlank():
			b.afterGap = true
		default:
			must(b.add(&r, f.held))
		}
	}
}

func TestEachHeaderRuleDecidesItsExample(t *testing.T) {
	for _, set := range []struct {
		name       string
		rules      []headerRule
		isUsedWith func(hasTable bool) bool
	}{
		{"table", tableRules, func(hasTable bool) bool { return hasTable }},
		{"single column", singleColumnRules, func(hasTable bool) bool { return !hasTable }},
		{"first row", firstRowRules, func(bool) bool { return true }},
	} {
		for i := range set.rules {
			rule := &set.rules[i]
			t.Run(set.name+"/"+rule.name, func(t *testing.T) {
				c, hasTable := markedCandidate(t, rule.example)
				if !set.isUsedWith(hasTable) {
					t.Fatalf("these rules do not judge %q", rule.example)
				}
				if got := decidingHeaderRule(set.rules, c); got != rule {
					t.Errorf("the rule %q decides %q", got.name, rule.example)
				}
			})
		}
	}
}

// markedCandidate returns the row that "> " marks in a file with commas, and whether the file has several columns.
func markedCandidate(t *testing.T, example string) (c candidate, hasTable bool) {
	t.Helper()
	above, rest, found := strings.Cut(example, "> ")
	if !found {
		t.Fatalf("%q marks no row", example)
	}
	l := (&file{line: 1}).newLayout([]byte(above+rest), io.EOF, ',')
	index := len(parseGrid([]byte(above), ',', 1))
	c = newCandidate(l[0], index, "id")
	c.judged = c.judge(l.hasTable())
	return c, l.hasTable()
}
