package jsonscan

import (
	"strings"
	"testing"
)

func TestCursorFailsUnlessTheTextIsComplete(t *testing.T) {
	const doc = `{"a": {"x":[1]}, "list" : [ "b\"]", {}, null ], "c":7}`
	for size := range len(doc) + 1 {
		var items []string
		c := Cursor{Rest: []byte(doc[:size])}
		for c.Open('{'); c.More(); {
			if string(c.Next()) != `"list"` {
				items = append(items, string(c.Next()))
				continue
			}
			for c.Open('['); c.More(); {
				items = append(items, string(c.Next()))
			}
		}
		got := strings.Join(items, " ")
		if c.Failed != (size < len(doc)) || !c.Failed && got != `{"x":[1]} "b\"]" {} null 7` {
			t.Errorf("%s: read %s, failed: %v", doc[:size], got, c.Failed)
		}
	}
}
