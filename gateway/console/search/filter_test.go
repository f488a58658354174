package search

import (
	"os"
	"strings"
	"testing"
)

func TestCasesSharedWithTheLiveTail(t *testing.T) {
	cases, err := os.ReadFile("testdata/filters.txt")
	if err != nil {
		t.Fatal(err)
	}
	var data []byte
	for line := range strings.SplitSeq(string(cases), "\n") {
		switch kind, rest, _ := strings.Cut(line, " "); kind {
		case "", "#":
		case "data":
			data = []byte(rest)
		default:
			want, text, _ := strings.Cut(rest, " ")
			got, q := "invalid", map[string]Query{"key": {Key: text}, "text": {Text: text}, "where": {Where: text}}[kind]
			if f, failure := newFilter(q); failure == nil {
				matches, _ := f.Match(t.Context(), data, new([]byte))
				got = map[bool]string{true: "yes", false: "no"}[matches && f.key.Matches([]byte("user-7"))]
			}
			if got != want {
				t.Errorf("%s: got %s", line, got)
			}
		}
	}
}
