package credentials

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/gateway/access/quota"
	"shardstream/test/harness/slips"
)

var slipSeeds = flag.Uint64("slip-seeds", 24, "how many files TestSingleSlips generates")

const slipIssuer = "https://idp.example.org"

// validFile returns a file in which the lists and the members have a random order.
func validFile(r *rand.Rand) string {
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	shuffled := func(all []string) string {
		r.Shuffle(len(all), reflect.Swapper(all))
		return strings.Join(slices.DeleteFunc(all, func(s string) bool { return s == "" }), "\n")
	}
	item := func(members ...string) string {
		return "\n  - " + strings.ReplaceAll(shuffled(members), "\n", "\n    ")
	}
	withRights := func(members ...string) string {
		return item(append(members,
			pick("", "", "tenant: team"), pick("", "leases:\n  - app-1"), pick("", "roles: [lake]", "roles: []"),
			pick("", "actions: [Put*, 'dynamodb:*', 'iam:*']",
				"actions:\n  - dynamodb:Scan\n  - iam:PassRole\n  - ListStreams\n  - Get*Records"),
			pick("", "streams: [orders]", "streams:\n  - orders-test\n  - team-*-1",
				"streams:\n  orders: [Get*]\n  team-*:\n    - Put*Record"),
		)...)
	}
	key := func(name string) string {
		return withRights("access-key: "+name, "secret-key: hush-"+name, pick("", "", "session-token: hush"),
			pick("", "expires: 2030-01-01"), pick("", "", "user: app", "user: arn:aws:iam::999999999999:user/app"))
	}
	role := func(name string) string {
		return withRights("role: "+name, "issuer: "+slipIssuer, pick("subjects: [shop]", "subjects:\n  - shop-*-1"),
			pick("", "keys:\n  - AB"), pick("", "max-session: 15m"), pick("", "claims:\n  team: [a]\n  stage: [live]"))
	}
	return shuffled([]string{
		"keys:" + key("A") + key("AB"),
		"identities:" + role("r") + pick("", role("rw")),
		"issuers:" + item("url: "+slipIssuer, "audience: streams", pick("", "jwks-file: keys.json", "ca-file: ca.pem")),
		"tenants:" + item("name: team", "streams:\n  - team-a-*", "quotas:\n  shards: 10\n  requests-per-second: 10"),
	}) + "\n"
}

// ability is something that a probe has succeeded in. Without an action, target is a word that names it.
type ability struct{ who, action, target, detail string }

// abilities asks a set what a gateway asks it for requests. It shares no code with ChangesSince.
func abilities(s *Set) map[ability]bool {
	can := make(map[ability]bool)
	note := func(ok bool, a ability) {
		if ok {
			can[a] = true
		}
	}
	use := func(c *Credential) {
		for _, action := range []string{
			"kinesis:PutRecord", "kinesis:PutRecords", "kinesis:GetRecords", "kinesis:GetShardIterator",
			"kinesis:PutResourcePolicy", "lambda:ListTags",
		} {
			for _, name := range []string{"orders", "orders-test", "team", "team-a-1", "team-a-2", "payroll"} {
				note(c.Allows(action, ofStream(name)), ability{c.Owner, action, name, ""})
			}
		}
		for _, action := range []string{"kinesis:ListStreams", "kinesis:UpdateAccountSettings"} {
			note(c.Allows(action, Resource{Account: true}), ability{c.Owner, action, "account", ""})
		}
		for _, name := range []string{"app", "app-1", "lake"} {
			note(c.AllowsAction("dynamodb:PutItem") && c.HasLeases(name, account), ability{c.Owner, "dynamodb:PutItem", name, ""})
			note(c.MayPassRole("arn:aws:iam::"+account+":role/"+name, account), ability{c.Owner, passRole, name, ""})
		}
		note(c.IsUnrestricted(account), ability{c.Owner, "", "unrestricted", ""})
		note(s.Tenants.ByName[c.Tenant] == nil, ability{c.Owner, "", "", "no rates"})
	}
	now := time.Date(2029, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, name := range []string{"A", "AB"} {
		if c := s.Find([]byte(name)); c != nil {
			use(c)
			user, _ := c.Principal(account)
			note(true, ability{name, "", "user", user})
			note(true, ability{name, "", "secret", c.Secret.Key})
			note(c.Secret.Admit(nil, now) == nil, ability{name, "", "token", ""})
			note(c.Secret.Admit([]byte(c.Secret.Token), now.AddDate(5, 0, 0)) == nil, ability{name, "", "after", ""})
		}
	}
	callers := []Session{{Subject: "A"}, {Subject: "AB"}}
	for _, subject := range []string{"shop", "shop-a-1", "shop-a-2"} {
		for _, stage := range []string{"live", "test"} {
			callers = append(callers, Session{Issuer: slipIssuer, Subject: subject, Claims: map[string]any{"team": "a", "stage": stage}})
		}
	}
	for _, name := range []string{"r", "rw"} {
		var session *Credential
		for i, n := range callers {
			n.Role, n.Name, n.Issued = name, "probe", now
			c, err := s.Assume(n, 0, []byte("key"))
			if err != nil {
				continue
			}
			session = c
			note(true, ability{c.Owner, "", "use by", fmt.Sprint("caller ", i)})
			note(c.Session.Expires.Sub(now) > 15*time.Minute, ability{c.Owner, "", "sessions", ""})
			for _, verifier := range s.Issuers {
				note(verifier.URL == n.Issuer, ability{c.Owner, "", "use by", fmt.Sprint(verifier)})
			}
		}
		if session != nil {
			use(session)
		}
	}
	owner, team := s.Tenants.Owner("team-a-1"), s.Tenants.ByName["team"]
	note(owner == nil || owner.Limits[quota.Shards] == 0, ability{"tenant/team", "", "", "any number of shards"})
	note(team != nil && team.Limits[quota.Requests] == 0, ability{"tenant/team", "", "requests", ""})
	return can
}

func (a ability) isIn(c Change) bool {
	return c.Who == a.who && slices.ContainsFunc(c.Gains, func(r Permission) bool {
		if a.action == "" {
			return strings.Contains(r.What, a.target)
		}
		matches, _ := path.Match(r.What[strings.LastIndexAny(r.What, " /")+1:], a.target)
		return matches && slices.Contains(r.Actions, a.action)
	})
}

// TestSingleSlips checks that a file which a start refuses gives nobody a new right, and that the gains
// of any other file have names.
func TestSingleSlips(t *testing.T) {
	var tried, faulty, wider int
	for seed := range *slipSeeds {
		r := rand.New(rand.NewPCG(seed, 0))
		valid := validFile(r)
		old := mustParse(t, valid)
		had := abilities(old)
		for kind, text := range slips.All(valid) {
			if r.IntN(24) > 0 {
				continue
			}
			tried++
			fresh, refusal := Parse([]byte(text))
			check := func(how string, s *Set, changes []Change) (gained bool) {
				for a := range abilities(s) {
					if !had[a] && (refusal != nil || !slices.ContainsFunc(changes, a.isIn)) {
						t.Fatalf("seed %d, %s, %s gives %v\na start says: %v\nchanges: %v\n%s\nbefore:\n%s",
							seed, kind, how, a, refusal, changes, text, valid)
					}
					gained = gained || !had[a]
				}
				return gained
			}
			said := fmt.Sprint(refusal)
			if refusal == nil && check("a start", fresh, fresh.ChangesSince(old)) {
				wider++
			}
			if next, err := old.Next([]byte(text)); err == nil {
				check("a reload", next, next.Changes)
				said += fmt.Sprint(next.Changes, next.Missing, next.Warnings)
				if refusal != nil {
					faulty++
				}
			}
			if strings.Contains(said, "hush") {
				t.Fatalf("seed %d, %s shows a secret: %s\n%s", seed, kind, said, text)
			}
		}
	}
	t.Logf("of %d slips, %d are reloaded though a start refuses them, and %d are valid and wider", tried, faulty, wider)
	if faulty == 0 || wider == 0 {
		t.Error("the slips miss a case")
	}
}

// TestMissingLinesWidenNoKeyOrRole removes each line of a file, and all lines from it on.
func TestMissingLinesWidenNoKeyOrRole(t *testing.T) {
	for seed := range *slipSeeds / 4 {
		valid := validFile(rand.New(rand.NewPCG(seed, 0)))
		old := mustParse(t, valid)
		had, lines := abilities(old), slices.Collect(strings.Lines(valid))
		slow := old // has seen each earlier cut
		for i := range lines {
			check := func(previous *Set, text string) *Set {
				next, err := previous.Next([]byte(text))
				if err != nil {
					return previous
				}
				for a := range abilities(next) {
					if !had[a] && !strings.HasPrefix(a.who, tenantPrefix) {
						t.Fatalf("seed %d: without line %d, the file gives %v\n%s\nbefore:\n%s", seed, i+1, a, text, valid)
					}
				}
				return next
			}
			start := strings.Join(lines[:i], "")
			check(old, start+strings.Join(lines[i+1:], ""))
			check(old, start)
			slow = check(slow, start)
		}
		if done, err := slow.Next([]byte(valid)); err != nil || done.Missing != nil || !maps.Equal(abilities(done), had) {
			t.Errorf("seed %d: the finished file is not in effect: %+v, %v", seed, done, err)
		}
	}
}
