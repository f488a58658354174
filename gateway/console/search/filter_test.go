package search

import (
	"context"
	"os"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestTextInAnyCase(t *testing.T) {
	// "@`[{" differ from their neighbours in the bit that also tells the cases of letters apart.
	letters := rapid.RuneFrom([]rune("aAbZz@`[{ \x00äÄ"))
	var scratch []byte
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.StringOfN(letters, 1, 12, -1).Draw(t, "text")
		pieces := rapid.OneOf(rapid.StringOf(letters), rapid.SampledFrom([]string{strings.ToUpper(text), text[1:], text[:len(text)-1]}))
		data := strings.Join(rapid.SliceOf(pieces).Draw(t, "data"), "")
		if want := strings.Contains(strings.ToLower(data), strings.ToLower(text)); newNeedle(text).isIn([]byte(data), &scratch) != want {
			t.Fatalf("want %v", want)
		}
	})
}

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
				matches, _ := f.matchesData(t.Context(), data, new([]byte))
				got = map[bool]string{true: "yes", false: "no"}[matches && f.key.Matches([]byte("user-7"))]
			}
			if got != want {
				t.Errorf("%s: got %s", line, got)
			}
		}
	}
}

func TestHintsHideNoMatch(t *testing.T) {
	pieces := rapid.SampledFrom([]string{"ab", "K", "s", "ä", "(?i)", "|", "(", ")", "(ab|ks)", "*", "+", "?", "{0,2}", ".", "[aA]", "^", `\b`})
	rapid.Check(t, func(t *rapid.T) {
		e, err := newExpression(strings.Join(rapid.SliceOfN(pieces, 1, 6).Draw(t, "source"), ""))
		if err != nil {
			return
		}
		for _, data := range []string{"", "ab", "AB", "ks", "aK", "\u212a\u017f", "sä", "Ä", "a long text with abKs in it"} {
			if got, _ := e.matches(t.Context(), []byte(data), new([]byte)); got != e.regexp.MatchString(data) {
				t.Fatalf("%q: got %v", data, got)
			}
		}
	})
}

func TestSlowRegexpEndsWithItsStep(t *testing.T) {
	f, failure := newFilter(Query{Regexp: `a.{900}b`})
	if failure != nil {
		t.Fatal(failure)
	}
	if matches, err := f.matchesData(t.Context(), []byte(strings.Repeat("x", 50_000)+strings.Repeat("a", 901)+"b"), new([]byte)); !matches || err != nil {
		t.Errorf("a large record: %v, %v", matches, err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := f.matchesData(ended, []byte(strings.Repeat("a", 1<<20)), new([]byte)); err != errSlowRegexp {
		t.Errorf("got %v", err)
	}
}

func TestSlowJSONMatchEndsWithItsStep(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	data := []byte(`{"a":[` + strings.Repeat("0,", 1<<19) + "1]}")
	for _, q := range []Query{{Where: "a[*] = 1"}, {Pattern: `{"a":[1]}`}} {
		f, _ := newFilter(q)
		if _, err := f.matchesData(ended, data, new([]byte)); err != errSlowJSON {
			t.Errorf("%+v: got %v", q, err)
		}
	}
}
