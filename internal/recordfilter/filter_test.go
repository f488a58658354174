package recordfilter

import (
	"context"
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
	f, failure := New(Conditions{Regexp: `a.{900}b`})
	if failure != nil {
		t.Fatal(failure)
	}
	if matches, err := f.Match(t.Context(), []byte(strings.Repeat("x", 50_000)+strings.Repeat("a", 901)+"b"), new([]byte)); !matches || err != nil {
		t.Errorf("a large record: %v, %v", matches, err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := f.Match(ended, []byte(strings.Repeat("a", 1<<20)), new([]byte)); err != ErrSlowRegexp {
		t.Errorf("got %v", err)
	}
}

func TestSlowJSONMatchEndsWithItsStep(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	data := []byte(`{"a":[` + strings.Repeat("0,", 1<<19) + "1]}")
	for _, q := range []Conditions{{Where: "a[*] = 1"}, {Pattern: `{"a":[1]}`}} {
		f, _ := New(q)
		if _, err := f.Match(ended, data, new([]byte)); err != ErrSlowJSON {
			t.Errorf("%+v: got %v", q, err)
		}
	}
}

func TestTextAtEachPlace(t *testing.T) {
	var scratch []byte
	for _, text := range []string{"A", "Ab", "AbcdE"} {
		n := newNeedle(text)
		for size := range 110 {
			for at := range size {
				data := []byte(strings.Repeat("-", at) + text + strings.Repeat("-", size))[:size]
				if want := at+len(text) <= size; n.isIn(data, &scratch) != want {
					t.Fatalf("%q in %q: want %v", text, data, want)
				}
			}
		}
	}
}
