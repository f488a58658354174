package credentials

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"shardstream/gateway/access/issuer"
)

const (
	anIssuer = "issuers:\n  - url: https://idp\n    audience: a\n"
	roleR    = anIssuer + "identities:\n  - role: r\n    issuer: https://idp\n    subjects: [shop-app]\n"
)

// assumed returns a set whose key k is a session of the role r, if the role allows that.
func assumed(s *Set) *Set {
	c, _ := s.Assume(Session{Role: "r", Name: "n", Issuer: "https://idp", Subject: "shop-app", Issued: time.Now()}, 0, []byte("key"))
	return &Set{byKey: map[string]*Credential{"k": c}}
}

func TestMistakesInIdentities(t *testing.T) {
	for _, c := range []struct {
		old, new, want string
		isMissing      bool // a running gateway takes the file
	}{
		{"    audience: a\n", "", "audience is missing", true},
		{"audience: a", "audience: a\n    ca-file:", "ca-file or jwks-file has no value", true},
		{"https:", "http:", "http works only on loopback", true},
		{"https://", "", "url must have the form", true},
		{"https://", "https://user:password@", "url must have the form", true},
		{anIssuer, "", `issuer "https://idp" of role/r is not in the list`, true},
		{"    issuer: https://idp\n", "", "needs an issuer", true},
		{"    subjects: [shop-app]\n", "", "needs subjects", true},
		{"role: r", "role:", "role is missing", true},
		{"role: r", "role: r\n    tenant:", "tenant of role/r has no value", true},
		{"role: r", "role: r\n    tenant: gone", `tenant "gone" of role/r`, true},
		{"role: r", "role: r\n    max-session:", "max-session of role/r has no value", true},
		{"[shop-app]", "[]\n    keys: [aSecretByMistake]", "entry 1 in keys of role/r", true},
		{"role: r", "role: arn:aws:iam::000000000000:role/r", "not an ARN", false},
		{"role: r", "role: r\n    max-session: 13h", "from 1s to 12h", false},
		{"role: r", "role: r\n    max-session: 3600", "add a unit", false},
		{"role: r", "role: r\n    actions: [PutRecrod]", "matches no operation", false},
		{"role: r", "role: r\n    secret-key: s", "secret-key is not a known field here: want one of role, issuer, subjects,", false},
		{"[shop-app]", "shop-app", "subjects must be a list", false},
		{"identities:\n", "identities:\n  - {role: r, keys: []}\n", "role r occurs twice", false},
		{"issuers:\n", "issuers:\n  - {url: https://idp, audience: b}\n", "occurs twice", false},
	} {
		text := []byte(strings.ReplaceAll(roleR, c.old, c.new))
		if _, err := Parse(text); !strings.Contains(fmt.Sprint(err), c.want) || strings.Contains(err.Error(), "password") || strings.Contains(err.Error(), "ByMistake") {
			t.Errorf("%s: %v, want %s", text, err, c.want)
		}
		if s, err := mustParse(t, roleR).Next(text); (err == nil) != c.isMissing || c.isMissing && rightsOf(assumed(s)) != "no key" {
			t.Errorf("%s: a running gateway has the error %v, or keeps the role", text, err)
		}
	}
}

func TestRolesHaveTheRightsOfKeys(t *testing.T) {
	const tenant = "tenants: [{name: t, streams: [a-*]}]\n"
	for _, limits := range []string{"", "actions: [PutRecord]", "streams: [a-test]", "streams:", "leases: [x]", "roles: []", "tenant: t"} {
		key, role := rightsOf(mustParse(t, tenant+keyK+"    "+limits)), rightsOf(assumed(mustParse(t, tenant+roleR+"    "+limits)))
		if key != role {
			t.Errorf("with %q, a key has %q, but a role %q", limits, key, role)
		}
	}
}

func TestCutOffFileGivesARoleNoRight(t *testing.T) {
	// The file's last line also occurs in the role r.
	text := keyK + roleR + "    actions:\n      - PutRecord\n    streams:\n      - a-test\n  - role: other\n    issuer: https://idp\n    subjects: [shop-app]\n"
	whole, changed := mustParse(t, text), strings.Replace(text, "secret-key: s", "secret-key: new", 1)
	for end := range len(changed) + 1 {
		if s, err := whole.Next([]byte(changed[:end])); err == nil {
			if got := rightsOf(assumed(s)); got != "no key" && got != "" && got != "put" {
				t.Fatalf("%q gives the rights %q", changed[:end], got)
			}
		}
	}
}

func TestRoleTrustsNoIssuerThatHasLostItsKeys(t *testing.T) {
	const cut = "identities: [{role: r, issuer: '" + issuer.OwnCluster + "', subjects: [a]}]\nissuers:\n  - url: " + issuer.OwnCluster + "\n    audience: a\n"
	whole, err := Settings{KubernetesAudience: "flag"}.Parse([]byte(cut + "    jwks-file: /remote.json\n"))
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{cut, cut + "    jwks-file:\n"} {
		if s, err := whole.Next([]byte(text)); err != nil || s.IssuersOf("r") != nil || len(s.Missing) == 0 {
			t.Errorf("%s: %+v, %v", text, s, err)
		}
	}
}

func TestSettings(t *testing.T) {
	settings := Settings{Dir: "/etc/shardstream", KubernetesAudience: "flag"}
	const role = "identities: [{role: r, issuer: '" + issuer.OwnCluster + "', subjects: []}]\n"
	for text, want := range map[string]issuer.Config{
		role: {URL: issuer.OwnCluster, Audiences: []string{"flag"}},
		role + "issuers: [{url: '" + issuer.OwnCluster + "', audience: file, ca-file: ca.crt}]": {
			URL: issuer.OwnCluster, Audiences: []string{"file"}, CAFile: "/etc/shardstream/ca.crt",
		},
	} {
		s, err := settings.Parse([]byte("keys: []"))
		if err == nil {
			s, err = s.Next([]byte(text))
		}
		if err != nil || len(s.Missing) > 0 || len(s.Issuers) != 1 || fmt.Sprint(s.Issuers[0]) != fmt.Sprint(want) {
			t.Errorf("%s: %+v, %v", text, s, err)
		}
	}
}

func TestSessionCacheIsBounded(t *testing.T) {
	s, key := mustParse(t, roleR), []byte("key")
	for i := range maxSessions + 1 {
		c, err := s.Assume(Session{Role: "r", Name: fmt.Sprint(i), Issuer: "https://idp", Subject: "shop-app", Issued: time.Now()}, 0, key)
		if err != nil || s.FindSession([]byte(c.AccessKey), []byte(c.Secret.Token), [][]byte{key}) == nil || len(s.sessions.byKey) > maxSessions {
			t.Fatalf("session %d: %v; the cache has %d", i, err, len(s.sessions.byKey))
		}
	}
}

func TestExpiredSessionsLeaveTheCache(t *testing.T) {
	s, key, now := mustParse(t, roleR), []byte("key"), time.Now()
	var last string
	for _, issued := range []time.Time{now.Add(-MaxSession), now} {
		c, err := s.Assume(Session{Role: "r", Name: "n", Issuer: "https://idp", Subject: "shop-app", Issued: issued}, 0, key)
		if err != nil || s.FindSession([]byte(c.AccessKey), []byte(c.Secret.Token), [][]byte{key}) == nil {
			t.Fatalf("no session: %v", err)
		}
		last = c.AccessKey
	}
	if s.DropExpiredSessions(now); len(s.sessions.byKey) != 1 || s.sessions.byKey[last] == nil {
		t.Errorf("the cache has %d sessions, want only the last", len(s.sessions.byKey))
	}
}
