package credentials

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/slips"
)

func ownersOf(s *Set) string {
	owners := slices.Collect(maps.Keys(s.byKey))
	for _, r := range s.roles {
		if len(r.issuers) > 0 {
			owners = append(owners, r.Owner)
		}
	}
	slices.Sort(owners)
	return strings.Join(owners, " ")
}

const (
	keyB      = "  - access-key: b\n    secret-key: s\n"
	blockFile = "tenants:\n  - {name: t, streams: [a-*], quotas: {shards: 1}}\n" + roleR + "keys:\n" +
		"  - access-key: a # the shop's\n    secret-key: s\n    streams: &own\n    - orders\n" + keyB +
		"  - {access-key: c, secret-key: '}#', tenant: t}\n  - access-key: d\n    secret-key: s\n    streams: *own\n"
	jsonFile = `{"keys": [
  {"access-key": "a", "secret-key": "s"},
  {"access-key": "b",
   "secret-key": "s}"},
  {"access-key": "c", "secret-key": "s"}
]}`
)

func TestInvalidFileRevokesOnlyChangedEntries(t *testing.T) {
	const syntaxError, unknownField = "oops: [\n", "oops: 1\n"
	for _, c := range []struct{ from, to, want string }{
		{"", "", "a b c d role/r"},
		{keyB, "", "a c d role/r"},
		{keyB, "#  - access-key: b\n#    secret-key: s\n", "a c d role/r"},
		{keyB, "  - {secret-key: 's', access-key: b}\n", "a b c d role/r"},
		{keyB, keyB + "    expires: 2020-01-01\n", "a c d role/r"},
		{keyB, keyB + "    streems: [a]\n", "a c d role/r"},
		{keyB, keyB + "\tstreams: [a]\n", "a c d role/r"},
		{keyB, keyB + "   streams: [a]\n", "a c d role/r"},
		{keyB, keyB + "  - access-key: 'new\n", "a b c d role/r"},
		{keyB, "<<<<<<< ours\n" + keyB + "=======\n>>>>>>> theirs\n", "a b c d role/r"},
		{"  - {access-key: c", "  # {access-key: c", "a b d role/r"},
		{"  - access-key: d", "revoked:\n  - access-key: d", "a b c role/r"},
		{"keys:", "kyes:", "a b c d role/r"},
		{"- orders", "- returns", "b c role/r"},
		{"[a-*]", "[a-1]", "a b d role/r"},
		{"shards: 1", "shards: many", "a b c d role/r"},
		{"shop-app", "shop", "a b c d"},
		{"audience: a", "audience: b", "a b c d"},
	} {
		for _, mistake := range []string{syntaxError, unknownField} {
			for _, lineEnd := range []string{"\n", "\r\n"} {
				text := strings.ReplaceAll(mistake+strings.Replace(blockFile, c.from, c.to, 1), "\n", lineEnd)
				if got := ownersOf(mustParse(t, blockFile).Revoke([]byte(text))); got != c.want {
					t.Errorf("got %q, want %q, with:\n%s", got, c.want, text)
				}
			}
		}
	}
	for _, c := range []struct{ from, to, want string }{
		{`{"access-key": "a", "secret-key": "s"},`, "]", "b c"},
		{`"s}"},`, `"s},`, "a c"},
		{`"s"},`, `"s"}`, "a b c"},
	} {
		text := strings.Replace(jsonFile, c.from, c.to, 1)
		if got := ownersOf(mustParse(t, jsonFile).Revoke([]byte(text))); got != c.want {
			t.Errorf("got %q, want %q, with:\n%s", got, c.want, text)
		}
	}
}

func TestNoSlipKeepsARemovedKey(t *testing.T) {
	old := mustParse(t, blockFile)
	for kind, text := range slips.All(strings.Replace(blockFile, keyB, "", 1)) {
		s, err := old.Next([]byte(text))
		if err != nil {
			s = old.Revoke([]byte(text))
		}
		if s.HasOwner("b") || err != nil && kind != "cut" && s.Len() == 0 && !s.HasRoles() {
			t.Errorf("%s leaves %q:\n%s", kind, ownersOf(s), text)
		}
	}
}
