package jsonmatch

import "testing"

func TestTwoSpellingsKeepTheirLiteralMatches(t *testing.T) {
	for _, c := range [][]string{ // a pattern, a match in release 1.0.0, and documents that do not match
		{`{"a.b":[1],"a":{"b":[{"exists":false}]}}`, `{"a.b":1}`, `{"a":{"b":1}}`, `{"a.b":1,"a":{"b":1}}`},
		{`{"a.b":{"c":[1]},"a":{"b":{"d":[2]}}}`, `{"a.b":[{"c":1}],"a":{"b":[{"d":2}]}}`, `{"a":{"b":[{"c":1},{"d":2}]}}`},
		{`{"x":{"a":{"b":{"c":[1]}},"a.b.d":[2]}}`, `{"x":{"a":[{"b":{"c":1}}],"a.b.d":2}}`, `{"x":{"a":[{"b":{"c":1}}],"a.b.d":3}}`},
		{`{"a.b.c":[{"exists":false}],"a":{"b":{"d":[2]}}}`, `{"a":{"b":{"d":2}}}`, `{"a":{"b":{"c":1,"d":2}}}`},
	} {
		for i, doc := range c[1:] {
			if matches(must(ParsePattern(c[0])), doc) != (i == 0) {
				t.Errorf("%s for %s: want %t", c[0], doc, i == 0)
			}
		}
	}
}
