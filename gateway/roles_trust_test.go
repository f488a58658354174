package gateway

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/kinesis"
	"shardstream/test/harness/idp"
)

const shopSubjects = `subjects: ["system:serviceaccount:shop:*"]`

// working returns a y for each session that can put, and an n for each that has ended.
func (r *roleEnv) working(sessions ...stsAnswer) (all string) {
	r.t.Helper()
	for _, a := range sessions {
		all += map[string]string{"ok": "y", kinesis.CodeUnrecognizedClient: "n"}[r.using(a.key()).tryPut("orders")]
	}
	return all
}

func TestSessionsFollowTheirAudienceAndIssuer(t *testing.T) {
	r := newRoleEnv(t)
	trust := func(audience, issuer string) {
		r.edit("audience: shardstream", "audience: "+audience, `issuer: "ISSUER"`, "issuer: "+issuer)
	}
	ask := func(i *idp.Issuer, audience string) stsAnswer {
		return r.exchange(i.Token(shopApp, r.fresh(), idp.Claims{"aud": audience}))
	}
	first := ask(r.issuer, "shardstream")
	trust("[web, shardstream]", `["OTHER", "ISSUER"]`)
	second, web, moved := ask(r.issuer, "shardstream"), ask(r.issuer, "web"), ask(r.other, "web")
	third := ask(r.issuer, "third")
	if third.Error.Code != "InvalidIdentityToken" || !strings.Contains(second.raw, "<Audience>shardstream<") {
		t.Errorf("an unlisted audience: %s; the second audience: %s", third.raw, second.raw)
	}
	for _, c := range [][3]string{
		{"[shardstream, web]", `["ISSUER", "OTHER"]`, "yyyy"},
		{"web", `["ISSUER", "OTHER"]`, "nnyy"},
		{"[web, shardstream]", `"OTHER"`, "nnny"},
		{"[web, shardstream]", `[gone, "ISSUER"]`, "nnnn"}, // a faulty file adds no issuer
		{"[web, shardstream]", `["ISSUER", "OTHER"]`, "yyyy"},
		{"[web, shardstream]", `[gone, "ISSUER"]`, "yyyn"},
		{"[]", `"ISSUER"`, "nnnn"},
	} {
		if trust(c[0], c[1]); r.working(first, second, web, moved) != c[2] {
			t.Errorf("%q: %s", c, r.working(first, second, web, moved))
		}
	}
}

func TestRolesByClaim(t *testing.T) {
	r := newRoleEnv(t)
	var many []string
	for i := range 400 {
		many = append(many, fmt.Sprint("team-number-", i))
	}
	const email = `{email: "*@example.org"}`
	for _, c := range []struct {
		rule   string
		claims idp.Claims
		admits bool
	}{
		{"{groups: [ops, dev]}", idp.Claims{"groups": []string{"x", "dev"}}, true},
		{"{groups: ops}", idp.Claims{"groups": "ops"}, true},
		{"{groups: ops}", idp.Claims{"groups": []string{"Ops", "ops2"}, "Groups": "ops"}, false},
		{"{groups: '*'}", nil, false},
		{"{groups: '*'}", idp.Claims{"groups": []any{nil, "", m{"a": "b"}}}, false},
		{"{groups: []}", idp.Claims{"groups": "ops"}, false},
		{"{groups: }", idp.Claims{"groups": "ops"}, false},
		{"{}", nil, false},
		{"", nil, false},
		{"{groups: team-*, site: a}", idp.Claims{"groups": many, "site": "a"}, true},
		{"{groups: ops, site: a}", idp.Claims{"groups": "ops", "site": "b"}, false},
		{"{groups: ops}, subjects: [other]", idp.Claims{"groups": "ops"}, false},
		{"{groups: ops}, subjects: []", idp.Claims{"groups": "ops"}, false},
		{"{id: 9007199254740993, staff: true}", idp.Claims{"id": 9007199254740993, "staff": true}, true},
		{"{/realm/a~1b: 'o \"p'}", idp.Claims{"realm": m{"a/b": []string{`o "p`}}}, true},
		{"{/realm/roles: ops}", idp.Claims{"/realm/roles": "ops", "realm": "ops"}, false},
		{"{'https://example.org/groups': ops}", idp.Claims{"https://example.org/groups": "ops"}, true},
		{email, idp.Claims{"email": "a@example.org", "email_verified": true}, true},
		{email, idp.Claims{"email": "a@example.org", "email_verified": "true"}, true},
		{email, idp.Claims{"email": "a@example.org", "email_verified": "false"}, false},
		{email, idp.Claims{"email": "a@example.org", "email_verified": false}, false},
		{email, idp.Claims{"email": "a@example.org"}, false},
		{"{/email: a@example.org}", idp.Claims{"email": "a@example.org"}, false},
		{"{phone_number: '+1*'}", idp.Claims{"phone_number": "+1", "email_verified": true}, false},
	} {
		r.edit(shopSubjects, "claims: "+c.rule)
		a := r.exchange(r.issuer.Token("4711", r.fresh(), c.claims))
		if c.admits && (a.status != 200 || r.working(a) != "y") || !c.admits && a.Error.Code != "AccessDenied" {
			t.Errorf("%s with %.200s: %s", c.rule, fmt.Sprint(c.claims), a.raw)
		}
	}
}

func TestNarrowedClaimsEndSessions(t *testing.T) {
	r := newRoleEnv(t)
	ask := func(groups ...string) stsAnswer {
		return r.exchange(r.issuer.Token(shopApp, r.fresh(), idp.Claims{"groups": groups}))
	}
	earlier, byKey := ask("none"), r.sts(flink, "AssumeRole")
	r.edit(shopSubjects, "claims: {groups: team-*}")
	a, b, both := ask("team-a"), ask("team-b"), ask("team-a", "team-b")
	for rule, want := range map[string]string{
		"claims: {groups: [new, team-*]}":         "nyyyy",
		"claims: {groups: team-b}":                "nnyyy",
		"claims: {groups: team-*, site: '*'}":     "nnnny",
		"claims: {groups: team-*}, subjects: [x]": "nnnny",
		"claims: {teams: team-*}":                 "nnnny",
		shopSubjects:                              "yyyyy",
	} {
		if r.edit(shopSubjects, rule); r.working(earlier, a, b, both, byKey) != want {
			t.Errorf("%s: %s, want %s", rule, r.working(earlier, a, b, both, byKey), want)
		}
	}
}

func TestGatewayExportsItsIssuers(t *testing.T) {
	registry, issuer := prometheus.NewRegistry(), idp.Start(t)
	issuer.Down.Store(true)
	set, err := credentials.Parse(fmt.Appendf(nil, "issuers: [{url: %q, audience: a}]", issuer.URL))
	must(t, err)
	newEnv(t, func(c *Config, _ *fakeBroker) {
		c.Registerer, c.Credentials = registry, func() *credentials.Set { return set }
	})
	want := fmt.Sprintf("map[keys{%s}:0 last_fetch_timestamp_seconds{%[1]s}:0]", issuer.URL)
	if got := fmt.Sprint(shown(t, registry, "shardstream_issuer_")); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
