package jsonmatch

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestPatternsChooseDocuments(t *testing.T) {
	for _, c := range [][]string{ // a pattern, a match, and documents that do not match
		{`{"v":[{"wildcard":"img/*.png"}]}`, `{"v":"img\/a/b.png"}`, `{"v":"img/a.txt"}`},
		{`{"v":[{"wildcard":"*"}]}`, `{"v":""}`, `{"v":1}`, `{}`},
		{`{"v":[{"wildcard":"a\\**\\\\"}]}`, `{"v":"a*b\\"}`, `{"v":"ab\\"}`},
		{`{"v":[{"anything-but":{"wildcard":["*.a","*.b"]}}]}`, `{"v":"x.c"}`, `{"v":"x.b"}`, `{}`},
		{`{"v":[{"cidr":"192.0.2.1/25"}]}`, `{"v":"192.0.2.127"}`, `{"v":"192.0.2.128"}`, `{"v":"x"}`, `{"v":"::1"}`},
		{`{"v":[{"cidr":"2001:db8::/48"}]}`, `{"v":"2001:DB8::1"}`, `{"v":"2001:db8:1::1"}`},
		{`{"a.b":[1]}`, `{"a.b":2,"a.b":1}`, `{"a.b":1,"a.b":2}`, `{"ab":1}`, `{"a.bc":1}`, `{"a.b.c":1}`, `{"a":1}`},
		{`{"a.b":[{"exists":false}]}`, `{"a.c":1}`, `{"a.b":1,"a":{}}`, `{"a":{"b":1},"a.c":1}`, `{"a":[{}],"a.b":1}`},
		{`{"a.b":[1],"a.c":[2]}`, `{"a":[{},{"b":1,"c":2}]}`, `{"a":[{"b":1},{"c":2}]}`},
		{`{"a":{"b":[1]},"a.c":[2]}`, `{"a":[{"b":1}],"a.c":2}`, `{"a":[{"b":1}],"a.c":3}`},
		{`{"a":[1],"a.b":[2]}`, `{"a":1,"a.b":2}`, `{"a.b":2}`},
		{`{"a":{"$or":[{"b":[1]},{"c.d":[2]}]}}`, `{"a.c.d":2}`, `{"a.c.d":1}`},
		{`{".":[1],"":[2],"a.$or":[3]}`, `{".":1,"":2,"a.$or":3}`, `{".":2,"":1,"a.$or":3}`},
	} {
		for i, doc := range c[1:] {
			if matches(must(ParsePattern(c[0])), doc) != (i == 0) {
				t.Errorf("%s for %s: want %t", c[0], doc, i == 0)
			}
		}
	}
}

func TestDotsEqualNesting(t *testing.T) {
	forms := []string{
		`{"a":{"b":{"c":[1],"d":[2]}}}`, `{"a.b":{"c":[1],"d":[2]}}`, `{"a":{"b.c":[1],"b.d":[2]}}`, `{"a.b.c":[1],"a.b.d":[2]}`,
		`{"a.b":{"c":[1]},"a":{"b":{"d":[2]}}}`,
	}
	for _, pattern := range forms {
		for _, doc := range forms {
			if p := must(ParsePattern(pattern)); !matches(p, doc) || matches(p, strings.Replace(doc, "2", "1", 1)) {
				t.Errorf("%s is wrong for %s", pattern, doc)
			}
		}
	}
}

func TestWildcardAgreesWithRegexp(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		wildcard, text := rapid.StringMatching(`\*?([ab]\*?){0,4}`).Draw(t, "wildcard"), rapid.StringMatching(`[ab]{0,6}`).Draw(t, "text")
		want := regexp.MustCompile("^" + strings.ReplaceAll(wildcard, "*", ".*") + "$").MatchString(text)
		if must(parseWildcard([]byte(wildcard)))([]byte(text)) != want {
			t.Errorf("want %t", want)
		}
	})
}

// allowance is a context that ends after a number of looks, so it measures work without a clock.
type allowance struct {
	context.Context
	looks int
}

func (a *allowance) Err() error {
	if a.looks--; a.looks < 0 {
		return context.Canceled
	}
	return nil
}

func listOf(n int, element string) string {
	return "[" + strings.Repeat(element+",", n-1) + element + "]"
}

func TestSlowMatchEndsWithItsContext(t *testing.T) {
	doc := fmt.Appendf(nil, `{"a":%s,"text":"%s"}`, listOf(20_000, "0"), strings.Repeat("x", 40_000))
	for i, m := range []Matcher{
		must(ParseCondition(strings.Repeat("a[*]=1||", 500) + "a[*]=0")),
		must(ParsePattern(`{"a":` + listOf(200, `{"prefix":"1"}`) + `}`)),
		must(ParsePattern(`{"a":` + listOf(200, `{"anything-but":0}`) + `}`)),
		must(ParsePattern(`{"$or":` + listOf(400, `{"b":[1]}`) + `}`)),
		must(ParsePattern(`{"a` + strings.Repeat(".a", 1000) + `":[1]}`)),
		must(ParsePattern(`{"text":[{"anything-but":{"wildcard":` + listOf(400, `"*y*"`) + `}}]}`)),
	} {
		ctx := &allowance{t.Context(), 1}
		if ok, err := m.Match(ctx, doc); ok || err != context.Canceled || ctx.looks < -2 {
			t.Errorf("matcher %d: got %t and %v, %d looks after the end", i, ok, err, -ctx.looks)
		}
	}
}

func TestCostDoesNotMultiply(t *testing.T) {
	doc := fmt.Appendf(nil, `{"a":%s,"a.b":%[1]s}`, listOf(20_000, "0"))
	for _, pattern := range []string{`{"a":` + listOf(1900, "1") + `}`, `{"a":{"b":[1]}}`} {
		if ok, err := must(ParsePattern(pattern)).Match(&allowance{t.Context(), 0}, doc); ok || err != nil {
			t.Errorf("%.20s: got %t and %v", pattern, ok, err)
		}
	}
}
