package restrict

import (
	"strings"
	"testing"
	"time"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/access/policy"
	"shardstream/metadata"
)

// nobody asks over TLS.
var nobody = policy.Request{TLS: true, Now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)}

const (
	everyone = `"Principal":"*"`
	puts     = `"Action":["kinesis:PutRecord","kinesis:PutRecords"]`
	inOrg    = `"Condition":{"StringNotEquals":{"aws:PrincipalOrgID":"o-1"}}`
)

func denyAnywhere(fields ...string) string {
	return `{"Effect":"Deny","Resource":"*",` + strings.Join(fields, ",") + `}`
}

func withoutLockouts(set definition.Set) []definition.Resource {
	return PlanRemoval(set, nobody, nil, AnyOrigin).Policies
}

func TestLockouts_M15(t *testing.T) {
	putsIf := func(operator, key, value string) string {
		return denyAnywhere(everyone, puts, `"Condition":{"`+operator+`":{"aws:`+key+`":"`+value+`"}}`)
	}
	const deniesPuts, unevaluated = "denies puts to the whole account", `can't evaluate it (the key "aws:PrincipalOrgID"`
	for name, c := range map[string]struct{ statement, want string }{
		"everyone":             {denyAnywhere(everyone, puts, `"Sid":"Freeze"`), `statement 2 ("Freeze") in the policy of the stream ` + deniesPuts},
		"the account":          {denyAnywhere(`"Principal":{"AWS":"`+account+`"}`, puts), deniesPuts},
		"one kind of put":      {denyAnywhere(everyone, `"Action":"kinesis:PutRecords"`), deniesPuts},
		"all but reads":        {denyAnywhere(everyone, `"NotAction":["kinesis:Get*","kinesis:List*","kinesis:Describe*"]`), deniesPuts},
		"iterators":            {denyAnywhere(everyone, `"Action":"kinesis:GetShardIterator"`), "denies reads"},
		"subscriptions":        {denyAnywhere(everyone, `"Action":"kinesis:SubscribeToShard"`), "denies fan-out reads"},
		"the promotion":        {denyAnywhere(everyone, `"Action":"kinesis:UpdateShardCount"`), "denies the promotion"},
		"since a past time":    {putsIf("DateGreaterThan", "CurrentTime", "2026-01-01T00:00:00Z"), deniesPuts},
		"the account's ARNs":   {putsIf("ArnLike", "PrincipalArn", "arn:aws:iam::"+account+":*"), deniesPuts},
		"only another account": {putsIf("StringNotEquals", "PrincipalAccount", "111122223333"), deniesPuts},
		"an unknown key":       {denyAnywhere(everyone, puts, inOrg), unevaluated},
		"all but the root":     {denyAnywhere(`"NotPrincipal":{"AWS":"arn:aws:iam::`+account+`:root"}`, puts), deniesPuts},

		"another account":   {statement: denyAnywhere(`"Principal":{"AWS":"111122223333"}`, puts)},
		"all but one user":  {statement: denyAnywhere(`"NotPrincipal":{"AWS":"`+userARN("ann")+`"}`, puts)},
		"a list of users":   {statement: putsIf("ArnNotEquals", "PrincipalArn", userARN("ann"))},
		"one user's name":   {statement: putsIf("StringEquals", "username", "eve")},
		"only users":        {statement: putsIf("StringEquals", "PrincipalType", "User")},
		"only this account": {statement: putsIf("StringNotEquals", "PrincipalAccount", account)},
		"only TLS":          {statement: putsIf("Bool", "SecureTransport", "false")},
		"only one network":  {statement: putsIf("NotIpAddress", "SourceIp", "10.0.0.0/8")},
		"until a past time": {statement: putsIf("DateLessThan", "CurrentTime", "2026-01-01T00:00:00Z")},
		"deletions":         {statement: denyAnywhere(everyone, `"Action":"kinesis:DeleteStream"`)},
		"an Allow":          {statement: strings.Replace(denyAnywhere(everyone, puts, inOrg), "Deny", "Allow", 1)},
	} {
		set := orders(document(deny("eve"), c.statement), definition.Resource{Kind: definition.KindFanOut, Name: "app", ID: "app:1"})
		found := Lockouts(set, nobody)
		if c.want == "" && len(found) > 0 || c.want != "" && (len(found) != 1 || !strings.Contains(found[0].String(), c.want)) {
			t.Errorf("%s: got %v, want %q", name, found, c.want)
		}
		if c.want == "" {
			continue
		}
		set.Resources[0] = withoutLockouts(set)[0]
		if got := decisions(t, set.Resources[0].Policy, ordersARN); got != "eve:deny" || len(Lockouts(set, nobody)) > 0 {
			t.Errorf("%s: the removal leaves %s", name, set.Resources[0].Policy)
		}
	}
}

func TestLockoutsOfConsumers(t *testing.T) {
	closed := document(denyAnywhere(everyone, `"Action":"kinesis:*"`))
	set := orders("", definition.Resource{Kind: definition.KindFanOut, Name: "app", ID: "app:1", Policy: closed},
		definition.Resource{Kind: metadata.KindQueue, Name: "jobs", ID: "q", Policy: closed})
	found, left := Lockouts(set, nobody), withoutLockouts(set)
	if len(found) != 2 || found[0].Name != "app" || found[1].Denies != "queue reads" {
		t.Errorf("got %v", found)
	}
	if len(left) != 2 || left[0].Policy+left[1].Policy != "" {
		t.Errorf("the removal leaves %v", left)
	}
}

func TestRemovalKeepsABanThatCannotBeEvaluated_M15(t *testing.T) {
	const all = `"Action":"kinesis:*"`
	withUnknown := func(clause string) string {
		return denyAnywhere(everyone, all, `"Condition":{"StringNotEquals":{"aws:SourceVpce":"vpce-1"},`+clause+`}`)
	}
	for _, ban := range []string{
		denyAnywhere(`"Principal":{"AWS":"`+userARN("eve")+`"}`, all, inOrg),
		denyAnywhere(`"NotPrincipal":{"AWS":"`+userARN("ann")+`"}`, all, inOrg),
		denyAnywhere(everyone, `"Action":"kinesis:DeleteStream"`, inOrg),
		withUnknown(`"ArnEquals":{"aws:PrincipalArn":"` + userARN("eve") + `"}`),
		withUnknown(`"ArnNotEquals":{"aws:PrincipalArn":"` + userARN("ann") + `"}`),
		withUnknown(`"NotIpAddress":{"aws:SourceIp":"10.0.0.0/8"}`),
	} {
		set := orders(document(ban))
		if found := Lockouts(set, nobody); len(found) != 1 || !found[0].StopsPromotion() {
			t.Errorf("%s: got %v", ban, found)
		}
		if changed := withoutLockouts(set); len(changed) > 0 {
			t.Errorf("%s becomes %q", ban, changed[0].Policy)
		}
	}
}

func TestLockoutsDependOnTheAsker_M15(t *testing.T) {
	const root = "arn:aws:iam::" + account + ":root"
	const toAccount, toCaller = "denies puts to the whole account", "denies puts to your access key"
	onlyTLS := denyAnywhere(everyone, puts, `"Condition":{"Bool":{"aws:SecureTransport":"false"}}`)
	allBut := func(arn string) string { return denyAnywhere(`"NotPrincipal":{"AWS":"`+arn+`"}`, puts) }
	for _, c := range []struct {
		statement, principal string
		hasTLS               bool
		want                 string
	}{
		{onlyTLS, userARN("ann"), false, toAccount},
		{onlyTLS, userARN("ann"), true, ""},
		{allBut(root), userARN("ann"), true, toAccount},
		{allBut(root), root, true, ""},
		{allBut(userARN("bob")), userARN("ann"), true, toCaller},
		{allBut(userARN("ann")), userARN("ann"), true, ""},
		{denyAnywhere(everyone, puts, `"Condition":{"NotIpAddress":{"aws:SourceIp":"10.0.0.0/8"}}`), userARN("ann"), true, toCaller},
	} {
		found := Lockouts(orders(document(c.statement)), policy.Request{Principal: c.principal, Account: account, TLS: c.hasTLS})
		isRight := len(found) == 1 && strings.Contains(found[0].String(), c.want) && found[0].StopsPromotion() == (c.want == toAccount)
		if c.want == "" && len(found) > 0 || c.want != "" && !isRight {
			t.Errorf("%+v: got %v", c, found)
		}
	}
}

func TestRemovalFromSourceKeepsTheMirrorsOwnDenies(t *testing.T) {
	local := orders(document(denyAnywhere(everyone, puts, `"Sid":"Own"`)))
	history := settle(t, orders(document(denyAnywhere(everyone, `"Action":"kinesis:*"`, `"Sid":"Freeze"`))), &local, nil)
	removal := PlanRemoval(local, nobody, history, FromSource)
	if len(removal.Removed) != 1 || removal.Removed[0].Sid != "Freeze" || !strings.Contains(removal.Policies[0].Policy, "Own") {
		t.Errorf("got %+v", removal)
	}
}

func TestRestOfAStatementEndsWithItsOriginal(t *testing.T) {
	mixed := denyAnywhere(`"Principal":{"AWS":["`+account+`","`+userARN("eve")+`"]}`, `"Action":"kinesis:*"`, inOrg)
	local := orders(document(mixed))
	removal := PlanRemoval(local, nobody, Follow(Source{Set: local}, local, nil).History, FromSource)
	local.Resources = removal.Policies
	if got := decisions(t, local.Resources[0].Policy, ordersARN); got != "eve:deny" {
		t.Errorf("the removal leaves %q", got)
	}
	settle(t, orders(""), &local, removal.History)
	if left := local.Resources[0].Policy; left != "" {
		t.Errorf("following again leaves %s", left)
	}
}

func TestRemovalFreesLaterConsumers(t *testing.T) {
	closed := denyAnywhere(everyone, `"Action":["kinesis:GetRecords","kinesis:SubscribeToShard"]`)
	if left := withoutLockouts(orders(document(closed)))[0].Policy; left != "" {
		t.Errorf("the removal leaves %s", left)
	}
}

func TestRemovalKeepsTheOtherPartsOfAStatement(t *testing.T) {
	mixed := denyAnywhere(`"Principal":{"AWS":["`+account+`","`+userARN("eve")+`"]}`, `"Action":["kinesis:GetRecords","kinesis:DeleteStream"]`)
	left := withoutLockouts(orders(document(mixed)))[0].Policy
	if decisions(t, left, ordersARN) != "eve:deny" || strings.Count(left, "DeleteStream") != 2 {
		t.Errorf("the removal leaves %s", left)
	}
}
