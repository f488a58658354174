package credentials

import (
	"fmt"
	"strings"
	"testing"
)

func TestChangesAreExact(t *testing.T) {
	const put = "actions: [PutRecord], "
	for _, c := range [][3]string{
		{put + "streams: [a, b]", "actions: [PutRecord], streams: {b: [Put*], a: ['*']}", "[]"},
		{put + "streams: [a, b]", put + "streams: [b, c]", "[{k [PutRecord on streams c] [PutRecord on streams a]}]"},
		{"streams: [a-*]", "streams: [a-1]", "[{k [] [all actions on streams a-*]}]"},
		{"streams: ['a?']", "streams: [a*]", "[{k [all actions on streams a*] []}]"},
		{
			"streams: [a*]", "streams: [a*, 'arn:aws:kinesis:*:*:stream/b']",
			"[{k [all actions on streams arn:aws:kinesis:*:*:stream/b] []}]",
		},
		{"streams: {a: [GetRecords]}", "streams: {a: [GetRecords, PutRecord*]}", "[{k [PutRecord, PutRecords on streams a] []}]"},
		{"streams: {a: ['*']}", "streams: [a]", "[{k [DeleteResourcePolicy, PutResourcePolicy on streams whose policies allow it] []}]"},
		{"expires: 2030-01-01", "expires: 2031-01-01", "[{k [access after 2030-01-01T00:00:00Z] []}]"},
		{
			"user: 'arn:aws:iam::999999999999:user/a', roles: []", "user: 'arn:aws:iam::999999999999:user/a', roles: [], leases: ['*']",
			"[{k [all actions on leases *] []}]",
		},
	} {
		file := func(members string) *Set { return mustParse(t, "keys: [{access-key: k, secret-key: s, "+members+"}]") }
		if got := fmt.Sprint(file(c[1]).ChangesSince(file(c[0]))); got != c[2] {
			t.Errorf("from %s to %s: %s, want %s", c[0], c[1], got, c[2])
		}
	}
}

func TestFaultyFileOnlyRemovesRights(t *testing.T) {
	const limit = "    streams: [a-test]\n"
	old := mustParse(t, keyK+limit+"  - {access-key: gone, secret-key: s}\n")
	for rest, want := range map[string]string{
		"  - streams: [a-test, a]\n":                             "put get",
		"    actions: [Put*]\n  - streams: [a-test]\n":           "no key",
		limit + "    actions: [Put*]\n  - user: x\n":             "put",
		limit + "  - {access-key: new, secret-key: s}\n  - {}\n": "put get",
		limit + "identities: [{role: r, keys: [hush]}]\n":        "put get",
		limit + "tenants:\n  - name: t\n  - streams: [a]\n":      "put get",
	} {
		s, err := old.Next([]byte(keyK + rest))
		if err != nil {
			t.Fatalf("%s: %v", rest, err)
		}
		if rightsOf(s) != want || s.HasOwner("gone") || s.HasOwner("new") {
			t.Errorf("%s: %d keys, and k has %q; want %q", rest, s.Len(), rightsOf(s), want)
		}
		said := fmt.Sprint(s.Missing)
		if strings.Contains(said, "k would gain") == strings.HasPrefix(rest, limit) || strings.Contains(said, "hush") {
			t.Errorf("%s: missing values %v", rest, s.Missing)
		}
		if cut, err := s.Next([]byte(keyK)); err != nil || strings.Contains(rightsOf(cut), "other") {
			t.Errorf("%s: a correction that is cut off lifts the limit: %v", rest, err)
		}
		if fixed, err := s.Next([]byte(keyK + "    streams: [a-test, a]\n...\n")); err != nil || rightsOf(fixed) != "put get other" {
			t.Errorf("%s: the correction has no effect: %v", rest, err)
		}
	}
}

func TestKeptLimitsHideNoMissingValue(t *testing.T) {
	const cut = "issuers:\n- url: name\n  audience: a\n"
	s, err := mustParse(t, cut+"  jwks-file: f\ntenants: [{name: t, streams: [a], quotas: {shards: 1}}]\n").Next([]byte(cut))
	if err != nil || s.Tenants.Owner("a") == nil {
		t.Errorf("a file that a start refuses has lifted a quota: %v", err)
	}
}

// A key of a tenant with a quota of shards can create only the tenant's streams, whatever its own list has.
func TestWiderTenantIsAGain(t *testing.T) {
	const file = "tenants: [{name: t, streams: [%s], quotas: {shards: 9}}]\n" + keyK + "    tenant: t\n    streams: ['*']\n"
	old, wider := mustParse(t, fmt.Sprintf(file, "a")), fmt.Sprintf(file, "a, b")
	if got := fmt.Sprint(mustParse(t, wider).ChangesSince(old)); !strings.Contains(got, "tenant/t [new shards in streams b]") {
		t.Errorf("changes: %s", got)
	}
	if s, err := old.Next([]byte(wider + "  - user: x\n")); err != nil || s.Tenants.Owner("b") != nil {
		t.Errorf("a faulty file has given the tenant a stream: %v", err)
	}
}
