package jsonmatch

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

const order = ` { "id" : 9007199254740993, "status":"failed", "note":"a \"}\" \\", "caf\u00e9":"\u00e9t\u00e9", "first name":"Ada",
	"user":{"id":7,"tags":["x",["y"]],"boss":null,"ok":true}, "none":[], "twice":1, "twice":2, "debt":-9007199254740993,
	"items":[{"sku":"A-1","price":5.50},{"sku":"b-2","price":1e2}] }` + "\r\n"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestFind(t *testing.T) {
	for path, want := range map[string]string{
		"id": "9007199254740993", "$.user.id": "7", ".user.boss": "null", "items[1].price": "1e2", "items.0.sku": `"A-1"`,
		"items[*].price": "5.50", `$["first name"]`: `"Ada"`, "café": `"\u00e9t\u00e9"`, "twice": "2", "user.tags": `["x",["y"]]`,
		"sku": "", "items[2]": "", "status.x": "", "none[*]": "",
	} {
		if got, ok := must(ParsePath(path)).Find([]byte(order)); string(got) != want || ok != (want != "") {
			t.Errorf("%s: got %s, %v, want %s", path, got, ok, want)
		}
	}
}

func matches(m Matcher, doc string) bool { return must(m.Match(context.Background(), []byte(doc))) }

func checkMatches(t *testing.T, want bool, sources ...string) {
	t.Helper()
	for _, source := range sources {
		if matches(must(ParsePattern(source)), order) != want {
			t.Errorf("%s: want %v", source, want)
		}
	}
}

func TestPatterns(t *testing.T) {
	if !matches(must(ParsePattern(`{"a":[1]}`)), "\ufeff{\"a\":1,\"b\":\"\xe9\"}") {
		t.Error("a byte order mark or Latin-1 hides a match")
	}
	checkMatches(t, true,
		`{"status":["new","failed"],"user":{"id":[7],"boss":[null],"ok":[true]}}`, `{"café":["été"]}`, `{"user":{"tags":["y"]}}`,
		`{"items":{"sku":["b-2"],"price":[{"numeric":[">",99,"<=",100]}]}}`, `{"id":[{"numeric":[">",9007199254740992]}]}`,
		`{"status":[{"prefix":"fa"}]}`, `{"status":[{"suffix":{"equals-ignore-case":"LED"}}]}`, `{"status":[{"equals-ignore-case":"FAILED"}]}`,
		`{"status":[{"anything-but":["new",1]}]}`, `{"status":[{"anything-but":{"prefix":["n","x"]}}]}`,
		`{"user":{"boss":[{"exists":true}]}}`, `{"user":[{"exists":false}]}`, `{"no":{"such":[{"exists":false}]}}`, `{"none":[{"exists":false}]}`,
		`{"$or":[{"status":["new"]},{"user":{"id":[7]}}]}`, `{"status":["new"],"status":["failed"]}`)
	checkMatches(t, false,
		`{"status":["failed"],"user":{"id":[8]}}`, `{"user":{"id":["7"]}}`, `{"user":{"id":[7.0]}}`, `{"missing":[null]}`,
		`{"items":{"sku":["A-1"],"price":[1e2]}}`, `{"user":{"id":[{"prefix":"7"}]}}`, `{"status":[{"numeric":[">",0]}]}`,
		`{"user":{"id":[{"numeric":[">",0,"<",7]}]}}`, `{"status":[{"anything-but":"failed"}]}`, `{"missing":[{"anything-but":"x"}]}`,
		`{"status":[{"anything-but":{"suffix":"ed"}}]}`, `{"user":[{"exists":true}]}`, `{"status":[{"exists":false}]}`,
		`{"$or":[{"status":["new"]},{"twice":[1]}]}`)
}

func TestErrorsNameTheMistake(t *testing.T) {
	check := func(source string, err error, want string) {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", source, err, want)
		}
	}
	for _, source := range []string{"", "a..b", "a[", "a[x]", "first name", "a =", "a === 1", "= 1"} {
		_, err := ParsePath(source)
		check(source, err, "like user.id")
		_, err = ParseCondition(source)
		check(source, err, "like user.id = 7")
	}
	_, err := ParseCondition("a = 1 and ")
	check("a final and", err, "not a condition")
	for source, want := range map[string]string{
		`{status: 1}`: "not JSON", `[]`: "not an object", `{}`: "not an object", `{"a":{}}`: "needs an object", `{"a":[]}`: "empty",
		`{"a":{"b":"x"}}`: `"a": "b": needs a list of values, such as ["x"]`, `{"a":[[1]]}`: "plain value",
		`{"a":[{"wildcard":"a**"}]}`: "two stars", `{"a":[{"wildcard":"\\a"}]}`: "backslash", `{"a":[{"wildcard":"a\\"}]}`: "backslash",
		`{"a":[{"wildcard":["a"]}]}`: "needs a string", `{"a":[{"cidr":"10.0.0.1"}]}`: "network", `{"a":[{"cidr":"10.0.0.0/33"}]}`: "network",
		`{"a":[{"regexp":"*"}]}`: `"regexp" is not supported`, `{"a":[{"anything-but":{"cidr":"x"}}]}`: `"cidr" is not supported`,
		`{"a":[{"prefix":1}]}`: "needs a string", `{"a":[{"prefix":"a","suffix":"b"}]}`: "exactly one", `{"a":[{"exists":1}]}`: "true or false",
		`{"a":[{"numeric":[">"]}]}`: "bound", `{"a":[{"numeric":[">","1"]}]}`: "bound", `{"a":[{"numeric":[">",5,"<",1]}]}`: "bound",
		`{"$or":{"a":[1]}}`: "list of patterns", `{"$or":[1]}`: "needs an object",
	} {
		_, err := ParsePattern(source)
		check(source, err, want)
	}
}

func TestInvalidJSONNeverMatches(t *testing.T) {
	matchers := []Matcher{
		must(ParseCondition("a")), must(ParseCondition("$.*[*] != 1")), must(ParsePattern(`{"b":[{"exists":false}]}`)),
		must(ParsePattern(`{"a":{"a":[{"anything-but":1}]}}`)),
	}
	check := func(t interface{ Errorf(string, ...any) }, doc string) {
		for i, m := range matchers {
			if matches(m, doc) && !json.Valid([]byte(doc)) {
				t.Errorf("matcher %d matches %.80q", i, doc)
			}
		}
	}
	check(t, `{"a":`+strings.Repeat("[", 1<<20))
	check(t, strings.Repeat(`{"a":`, 1<<18))
	for end := range order {
		check(t, `{"a":`+order[:end])
	}
	pieces := rapid.SampledFrom([]string{`{"a":`, "{", "}", "[", "]", `"`, `\`, ",", ":", "1", "-", " "})
	rapid.Check(t, func(t *rapid.T) { check(t, strings.Join(rapid.SliceOf(pieces).Draw(t, "pieces"), "")) })
}

func BenchmarkMiss(b *testing.B) {
	doc := `{"user":{"id":8},"status":"new"`
	for i := 0; len(doc) < 1000; i++ {
		doc += fmt.Sprintf(`,"field%d":"some text of a usual length"`, i)
	}
	data := []byte(doc + "}")
	for name, m := range map[string]Matcher{
		"condition": must(ParseCondition("user.id = 7")), "pattern": must(ParsePattern(`{"status":["failed"]}`)),
	} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(data)))
			b.ReportAllocs()
			for b.Loop() {
				must(m.Match(b.Context(), data))
			}
		})
	}
}
