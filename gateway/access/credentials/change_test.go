package credentials

import (
	"fmt"
	"strings"
	"testing"
)

func mustParse(t *testing.T, text string) *Set {
	t.Helper()
	s, err := Parse([]byte(text))
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return s
}

// rightsOf returns what the key k may do, of some examples.
func rightsOf(s *Set) string {
	c := s.Find([]byte("k"))
	if c == nil {
		return "no key"
	}
	var all []string
	add := func(name string, may bool) {
		if may {
			all = append(all, name)
		}
	}
	add("put", c.Allows("kinesis:PutRecord", ofStream("a-test")))
	add("get", c.Allows("kinesis:GetRecords", ofStream("a-test")))
	add("other", c.Allows("kinesis:PutRecord", ofStream("a")))
	add("lease", c.AllowsAction("dynamodb:Scan") && c.HasLeases("app", account))
	add("role", c.MayPassRole("arn:aws:iam::"+account+":role/lake", account))
	return strings.Join(all, " ")
}

const keyK = "keys:\n  - access-key: k\n    secret-key: s\n"

func TestMemberWithoutValueIsNeverItsDefault(t *testing.T) {
	const all = "put get other lease role"
	previous := mustParse(t, keyK)
	for member, want := range map[string]string{
		"actions": "", "streams": "", "leases": "put get other role", "roles": "put get other lease",
		"tenant": "no key", "expires": "no key", "session-token": "no key", "user": "no key",
	} {
		blanks := []string{"", "~", "null", `""`, `" "`, "\n#     - x", "!!null"}
		if want != "no key" {
			blanks = append(blanks, "[]", "\n      -", `[""]`, "[~]")
		}
		for _, blank := range blanks {
			for _, form := range []string{
				keyK + "    %s: %s\n",
				keyK + "    <<:\n     %s: %s\n",
				"keys:\n  - &base\n    access-key: b\n    secret-key: s\n    %s: %s\n  - {<<: *base, access-key: k}\n",
				"keys:\n  - access-key: b\n    secret-key: s\n    %[1]s: &v %[2]s\n  - access-key: k\n    secret-key: s\n    %[1]s: *v\n",
				keyK + "    <<: {%[1]s: ['*']}\n    %[1]s: %[2]s\n",
			} {
				text := []byte(fmt.Sprintf(form, member, blank))
				s, err := previous.Next(text)
				if err != nil {
					t.Errorf("%s: %v", text, err)
					continue
				}
				if _, err := Parse(text); rightsOf(s) != want || (err != nil) != (want == "no key") {
					t.Errorf("%s: rights %q, want %q; at the start: %v", text, rightsOf(s), want, err)
				}
			}
		}
	}
	if got := rightsOf(mustParse(t, keyK+"---\n")); got != all {
		t.Errorf("absent members give %q", got)
	}
	for text, want := range map[string]string{
		keyK + "    expires: 0001-01-01T00:00:00Z":                         "zero time",
		keyK + "tenants: [{name: t, quotas: ~}]":                           "quotas has no value",
		keyK + "tenants: [{name: t, quotas: {requests-per-second: null}}]": "must be a number",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// TestRemovalsTakeEffect checks that no removal makes a gateway keep the previous file.
func TestRemovalsTakeEffect(t *testing.T) {
	const tenant = "tenants:\n  - name: t\n    quotas: {shards: 1}\n    streams:\n      - a-*\n"
	const key = "  - access-key: k\n    secret-key: s\n    tenant: t\n    actions: [PutRecord, 'dynamodb:*', 'iam:PassRole']\n    leases: [app]\n    roles: [lake]\n"
	const text = tenant + "keys:\n" + key
	previous := mustParse(t, text)
	for removed, want := range map[string]string{
		"":                            "put lease role",
		key:                           "no key",
		tenant:                        "no key",
		"    secret-key: s\n":         "no key",
		"      - a-*\n":               "lease role",
		"    streams:\n      - a-*\n": "lease role",
		"'dynamodb:*', ":              "put role",
		", 'iam:PassRole'":            "put lease",
		"    roles: [lake]\n":         "put lease",
		" [lake]\n":                   "put lease",
		" [PutRecord, 'dynamodb:*', 'iam:PassRole']": "",
	} {
		if s, err := previous.Next([]byte(strings.Replace(text, removed, "", 1))); err != nil {
			t.Errorf("without %q: %v", removed, err)
		} else if got := rightsOf(s); got != want {
			t.Errorf("without %q: %q, want %q", removed, got, want)
		}
	}
}

func TestCutOffFileGivesNoRight(t *testing.T) {
	for _, limits := range []string{
		"    actions:\n      - PutRecord\n    streams:\n      - a-test\n",
		"    tenant: t\n",
		"    leases: [x]\n    roles: [x]\n",
	} {
		text := "tenants: [{name: t, streams: [a-*]}]\nkeys:\n  - access-key: first\n    secret-key: f\n" + keyK[len("keys:\n"):] + limits
		whole := mustParse(t, text)
		changed, slow := strings.Replace(text, "first", "renamed", 1), whole
		for end := range len(changed) + 1 {
			for _, previous := range []*Set{whole, slow} {
				s, err := previous.Next([]byte(changed[:end]))
				if err != nil {
					continue
				}
				if previous == slow {
					slow = s
				}
				for right := range strings.FieldsSeq(strings.TrimPrefix(rightsOf(s), "no key")) {
					if !strings.Contains(rightsOf(whole), right) {
						t.Fatalf("%q gives the right %q", changed[:end], right)
					}
				}
			}
		}
		if rightsOf(slow) != rightsOf(whole) || len(slow.Missing) > 0 {
			t.Errorf("the finished file gives %q, %v", rightsOf(slow), slow.Missing)
		}
		if s, err := whole.Next([]byte(strings.ReplaceAll(keyK+"...\n", "\n", "\r"))); err != nil || !s.Find([]byte("k")).IsUnrestricted(account) {
			t.Errorf("the end marker does not lift the limits: %v", err)
		}
	}
}

// TestEditsThatNeedNoEndMarker removes fields whose defaults allow no more.
func TestEditsThatNeedNoEndMarker(t *testing.T) {
	const tenant = "tenants: [{name: t, streams: [a-test]}]\n"
	for _, c := range [][3]string{
		{"streams: [a-test]\n    leases: [app]", "streams: [a-test, a]", "put get other"},
		{"streams: [a-test]", "tenant: t", "put get"},
		{"streams: [a-test]\n    actions: ['*']", "streams: [a-test]\n    actions: [Put*]", "put"},
	} {
		s, err := mustParse(t, tenant+keyK+"    "+c[0]+"\n").Next([]byte(tenant + keyK + "    " + c[1] + "\n"))
		if err != nil || s.Missing != nil || rightsOf(s) != c[2] {
			t.Errorf("%q: %+v, %v", c, s, err)
		}
	}
}
