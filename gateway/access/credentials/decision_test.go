package credentials

import (
	"fmt"
	"strings"
	"testing"
)

const perStream = keyK + "    streams:\n      orders: [Get*]\n      invoices: [Put*]\n      '*s': [ListShards]\n      closed:\n"

func TestActionsForEachStream(t *testing.T) {
	for more, want := range map[string]string{
		"": "GetRecords:orders PutRecord:invoices ListShards:orders ListShards:invoices",
		"    actions: [Get*, Delete*, ListStreams]": "GetRecords:orders ListStreams",
		"    leases: [app]\n    roles: [lake]": "GetRecords:orders PutRecord:invoices ListShards:orders ListShards:invoices " +
			"lease role",
	} {
		s := mustParse(t, perStream+more)
		c := s.Find([]byte("k"))
		var got []string
		for _, action := range strings.Fields("GetRecords PutRecord ListShards DeleteStream PutResourcePolicy") {
			for _, stream := range strings.Fields("orders invoices closed payroll") {
				if c.Allows(actionPrefix+action, ofStream(stream)) {
					got = append(got, action+":"+stream)
				}
			}
		}
		if c.Allows("kinesis:ListStreams", Resource{Account: true}) {
			got = append(got, "ListStreams")
		}
		if got := strings.Join(append(got, strings.Fields(rightsOf(s))...), " "); got != want {
			t.Errorf("with %q: %s, want %s", more, got, want)
		}
		if c.IsLocalAndUnrestricted(account) || c.AllowsAction("kinesis:PutResourcePolicy") || c.AllowsAction("lambda:ListTags") {
			t.Errorf("with %q, the key has an action that no stream lists", more)
		}
	}
	if got := rightsOf(mustParse(t, keyK+"    streams: {}")); got != "" {
		t.Errorf("no streams give %q", got)
	}
	if !mustParse(t, perStream).Find([]byte("k")).LacksFullName("kinesis:PutResourcePolicy") {
		t.Error("Put* of a stream gets no hint at the full name")
	}
	if w := mustParse(t, perStream+"    actions: [Get*, List*]").Warnings; len(w) != 1 || !strings.HasPrefix(w[0], "line 6: kinesis:Put*") {
		t.Errorf("warnings about an action without effect: %q", w)
	}
}

func TestDecisionsNameTheirLines(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{keyK, "2: k has no list that limits this"},
		{keyK + "    actions:\n    - Get*\n    - Put*", "6: actions of k has kinesis:Put*"},
		{keyK + "    streams:\n    - a", "4: streams of k has no entry that matches"},
		{keyK + "    tenant: t\ntenants: [{name: t, streams: [o*]}]", "4: streams of the tenant t has o*"},
		{perStream, "5: streams of k has orders, but not with this action"},
		{perStream + "      o*: [PutRecord]", "9: streams of k has o*"},
	} {
		g := mustParse(t, c.text).Find([]byte("k")).Why("kinesis:PutRecord", ofStream("orders"))
		if got := fmt.Sprintf("%d: %s", g.Line(), g); got != c.want {
			t.Errorf("%s\ngot %s, want %s", c.text, got, c.want)
		}
	}
}

func TestErrorsNameTheLineOfTheMistake(t *testing.T) {
	for _, last := range []string{
		"  - streams: [a]", "    - streams: [a]", "   streams: [a]", "- streams: [a]", "    stream: [a]", "    tenant: x", "    user: a b",
		"    expires:", "    actions:\n    - Get*\n    - Putt", "    streams:\n    - a\n    - a b", "    leases: [a b]", "    roles: [a b]",
		"    actions: [Get*]\n    leases: [a]", "    streams:\n      a: [Get*]\n      b: [Putt]", "    streams:\n      a: [ListStreams]",
		"    streams:\n      a: ['dynamodb:*']", "    streams:\n      a: Get*", "    streams:\n      - a: [Get*]",
		"    streams:\n      a b: []",
		"  - {access-key: k, secret-key: hush}", "  - {access-key: b, secret-key:hush}", "  - {access-key: b, secret-key hush}",
		"tenants:\n- name: t\n- streams: [a]", "tenants:\n- {name: t, quotas: {shard: 1}}",
		"issuers:\n- audience: a", "identities:\n- keys: [k]",
	} {
		text := keyK + last + "\n"
		_, err := Parse([]byte(text + "# more\n# lines\n"))
		want := fmt.Sprintf("line %d: ", strings.Count(text, "\n"))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: %v, want %s", last, err, want)
		}
	}
}
