package restrict

import (
	"fmt"
	"strings"
	"testing"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/access/policy"
	"shardstream/metadata"
)

const (
	account   = "000000000000"
	ordersARN = "arn:aws:kinesis:us-east-1:" + account + ":stream/orders"
)

func userARN(name string) string { return "arn:aws:iam::" + account + ":user/" + name }

func statement(effect string, users ...string) string {
	var arns []string
	for _, name := range users {
		arns = append(arns, fmt.Sprintf("%q", userARN(name)))
	}
	return fmt.Sprintf(`{"Effect":%q,"Principal":{"AWS":[%s]},"Action":["kinesis:GetRecords","kinesis:ListShards"],"Resource":%q}`,
		effect, strings.Join(arns, ","), ordersARN)
}

func allow(users ...string) string { return statement("Allow", users...) }
func deny(users ...string) string  { return statement("Deny", users...) }

func document(statements ...string) string {
	if len(statements) == 0 {
		return ""
	}
	return `{"Statement":[` + strings.Join(statements, ",") + `]}`
}

func orders(policy string, consumers ...definition.Resource) definition.Set {
	all := append([]definition.Resource{{Kind: definition.KindStream, Policy: policy}}, consumers...)
	return definition.Set{Account: account, Stream: "orders", Resources: all}
}

// decisions returns what a policy says about the reads of each user, such as "ann:allow bob:deny".
func decisions(t *testing.T, text, arn string) string {
	t.Helper()
	if text == "" {
		return ""
	}
	d, err := policy.Parse(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	var all []string
	for _, name := range []string{"ann", "bob", "eve"} {
		decision, _ := d.Decide(policy.Request{Principal: userARN(name), Account: account, Action: "kinesis:GetRecords", Resource: arn})
		if word := map[policy.Decision]string{policy.Allow: "allow", policy.Deny: "deny"}[decision]; word != "" {
			all = append(all, name+":"+word)
		}
	}
	return strings.Join(all, " ")
}

// settle applies plans to a stream until nothing changes. It first drops one plan's changes, as a crash would.
func settle(t *testing.T, source definition.Set, local *definition.Set, history History) History {
	t.Helper()
	for round := range 3 {
		plan := Follow(Source{source, true}, *local, history)
		if plan.Doubt != nil {
			t.Fatal(plan.Doubt)
		}
		history = plan.History
		if round == 1 && len(plan.Policies) > 0 {
			local.Resources[0].Policy = plan.Policies[0].Policy
		}
		if round == 2 && len(plan.Policies) > 0 {
			t.Fatalf("the policy keeps changing: %v", plan.Policies)
		}
	}
	return history
}

func TestFollow(t *testing.T) {
	for name, c := range map[string]struct {
		standsIn bool
		local    string
		source   []string // the versions of the source's policy
		want     string
	}{
		"a new Deny":             {source: []string{"", document(deny("eve"))}, want: "eve:deny"},
		"a lifted Deny":          {source: []string{document(deny("eve")), ""}},
		"a changed Deny":         {source: []string{document(deny("eve")), document(deny("bob"))}, want: "bob:deny"},
		"the mirror's own Deny":  {local: document(deny("bob")), source: []string{document(deny("eve")), document(allow("bob"))}, want: "bob:deny"},
		"the same Deny at both":  {local: document(deny("bob")), source: []string{document(deny("bob")), ""}},
		"a new grant":            {source: []string{"", document(allow("ann"))}},
		"a revoked grant":        {local: document(allow("ann")), source: []string{document(allow("ann")), ""}},
		"one revoked principal":  {local: document(allow("ann", "bob")), source: []string{document(allow("ann", "bob")), document(allow("ann"))}, want: "ann:allow"},
		"one more principal":     {local: document(allow("ann")), source: []string{document(allow("ann")), document(allow("ann", "bob"))}, want: "ann:allow"},
		"the mirror's own grant": {local: document(allow("ann", "bob")), source: []string{document(allow("bob")), ""}, want: "ann:allow"},
		"a revoked action": {
			local: document(allow("ann")), source: []string{document(allow("ann")), strings.Replace(document(allow("ann")), `"kinesis:GetRecords",`, "", 1)},
		},
		"an older revocation": {standsIn: true, local: document(allow("ann", "bob"), deny("eve")), source: []string{document(allow("ann"))}, want: "ann:allow eve:deny"},
	} {
		local := orders(c.local)
		local.CoversRole = c.standsIn
		var history History
		for _, text := range c.source {
			history = settle(t, orders(text), &local, history)
		}
		if got := decisions(t, local.Resources[0].Policy, ordersARN); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestGrantAfterARevocationIsTheMirrorsOwn(t *testing.T) {
	local := orders(document(allow("ann")))
	local.CoversRole = true
	history := settle(t, orders(""), &local, nil)
	local.Resources[0].Policy = document(allow("ann"))
	settle(t, orders(""), &local, history)
	if got := local.Resources[0].Policy; got != document(allow("ann")) {
		t.Errorf("the policy is %q", got)
	}
}

func TestDenyIsTranslated(t *testing.T) {
	const sourceAccount = "111122223333"
	const trialARN = "arn:aws:kinesis:us-east-1:" + account + ":stream/trial"
	for resource, want := range map[string]string{
		`"Resource":"arn:aws:kinesis:eu-west-1:111122223333:stream/orders"`:                  "eve:deny eve:deny",
		`"Resource":"arn:aws:kinesis:eu-west-1:111122223333:stream\/orders"`:                 "eve:deny eve:deny",
		`"Resource":"arn:aws:kinesis:*:*:stream/ord*"`:                                       "eve:deny eve:deny",
		`"Resource":"arn:aws:kinesis:eu-west-1:111122223333:stream/orders/consumer/app:100"`: " eve:deny",
		`"Resource":"arn:aws:kinesis:eu-west-1:111122223333:stream/orders-old"`:              " ",
		`"NotResource":"arn:aws:kinesis:*:*:stream/ord*"`:                                    " ",
	} {
		text := document(`{"Effect":"Deny","Principal":{"AWS":"arn:aws:iam::111122223333:user/eve"},"Action":"kinesis:*",` + resource + `}`)
		source := orders(text, definition.Resource{Kind: definition.KindFanOut, Name: "app", ID: "app:100"})
		local := orders("", definition.Resource{Kind: definition.KindFanOut, Name: "app", ID: "app:200"})
		source.Account, local.Stream = sourceAccount, "trial"
		settle(t, source, &local, nil)
		text = local.Resources[0].Policy
		onStream, onConsumer := decisions(t, text, trialARN), decisions(t, text, trialARN+"/consumer/app:200")
		if onConsumer == "" { // a Deny of a stream covers its consumers
			onConsumer = onStream
		}
		if got := onStream + " " + onConsumer; got != want {
			t.Errorf("%s: got %q, want %q", resource, got, want)
		}
	}
}

func TestUnenforceableDenyLeavesDoubtAndLiftsNothing(t *testing.T) {
	local := orders("")
	local.Stream = "trial"
	history := settle(t, orders(document(deny("bob"))), &local, nil)
	if plan := Follow(Source{Set: orders("not JSON")}, local, history); plan.Doubt == nil || len(plan.Policies) > 0 {
		t.Errorf("a malformed policy gives %+v", plan)
	}
	for _, unenforceable := range []string{
		`{"Effect":"Deny","Principal":{"AWS":"AIDAEXAMPLE"},"Action":"*","Resource":"*"}`,
		`{"Effect":"Deny","Principal":"*","Action":"*","NotResource":"arn:aws:kinesis:*:*:stream/tri*"}`,
	} {
		plan := Follow(Source{Set: orders(document(unenforceable, deny("eve")))}, local, history)
		trialARN := strings.Replace(ordersARN, "orders", "trial", 1)
		if plan.Doubt == nil || len(plan.Policies) != 1 || decisions(t, plan.Policies[0].Policy, trialARN) != "bob:deny eve:deny" {
			t.Errorf("%s: got %+v", unenforceable, plan)
		}
	}
}

func TestUnevaluatedDenyLeavesDoubtOnlyIfNobodyCanRead(t *testing.T) {
	for action, isInDoubt := range map[string]bool{`"Action":"kinesis:*"`: true, puts: false} {
		plan := Follow(Source{Set: orders(document(denyAnywhere(everyone, action, inOrg)))}, orders(""), nil)
		if (plan.Doubt != nil) != isInDoubt || len(plan.Policies) != 1 {
			t.Errorf("%s: got %+v", action, plan)
		}
	}
}

func TestReplacementLiftsTheDeniesThatBothSitesHad(t *testing.T) {
	source, local := orders(""), orders(document(deny("ann"), deny("bob"), deny("eve")))
	statements := definition.Statements(local.Resources[0].Policy)
	source.Resources[0].FormerDenies, local.Resources[0].FormerDenies = []string{digest(statements[0])}, []string{digest(statements[1])}
	local.HasReplaced = true
	settle(t, source, &local, nil)
	if got := decisions(t, local.Resources[0].Policy, ordersARN); got != "eve:deny" {
		t.Errorf("got %q", got)
	}
}

func TestReplacementLiftsTheDenyOfAConsumer(t *testing.T) {
	ban := document(strings.Replace(deny("eve"), ordersARN, ordersARN+"/consumer/app:100", 1))
	a := orders("", definition.Resource{Kind: definition.KindFanOut, Name: "app", ID: "app:100", Policy: ban})
	b := orders("", definition.Resource{Kind: definition.KindFanOut, Name: "app", ID: "app:200"})
	b.Resources[1].FormerDenies = Follow(Source{a, true}, b, nil).History[b.Resources[1].Title()].Denies
	a.HasReplaced = true
	if plan := Follow(Source{b, true}, a, nil); len(plan.Policies) != 1 || plan.Policies[0].Policy != "" {
		t.Errorf("got %+v", plan)
	}
}

func TestOnlyCopiedConsumersAreDeregistered(t *testing.T) {
	partner := definition.Resource{Kind: definition.KindFanOut, Name: "partner", ID: "partner:1"}
	own := definition.Resource{Kind: definition.KindFanOut, Name: "own", ID: "own:1"}
	for isComplete, want := range map[bool]int{true: 1, false: 0} {
		local := orders("", partner, own)
		before := Follow(Source{orders("", partner), isComplete}, local, nil)
		after := Follow(Source{orders(""), isComplete}, local, before.History)
		if after.Doubt != nil || len(after.Deregister) != want || want == 1 && after.Deregister[0].Name != "partner" {
			t.Errorf("complete: %t: got %+v, %v", isComplete, after.Deregister, after.Doubt)
		}
	}
}

func TestUnlistedQueueKeepsItsPolicyAndHistory(t *testing.T) {
	jobs := definition.Resource{Kind: metadata.KindQueue, Name: "jobs", ID: "q", Policy: document(allow("ann"))}
	local := orders("", jobs)
	seen := Follow(Source{orders("", jobs), true}, local, nil)
	unseen := Follow(Source{orders(""), false}, local, seen.History)
	deleted := Follow(Source{orders(""), true}, local, unseen.History)
	if len(unseen.Policies) != 0 || len(deleted.Policies) != 1 || deleted.Policies[0].Policy != "" {
		t.Errorf("got %+v without a list of queues, and %+v after the deletion", unseen.Policies, deleted.Policies)
	}
}
