package restrict

import (
	"strings"
	"testing"
	"time"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/metadata"
)

var now = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

const (
	everyone = `"Principal":"*"`
	puts     = `"Action":["kinesis:PutRecord","kinesis:PutRecords"]`
	inOrg    = `"Condition":{"StringNotEquals":{"aws:PrincipalOrgID":"o-1"}}`
)

func denyAnywhere(fields ...string) string {
	return `{"Effect":"Deny","Resource":"*",` + strings.Join(fields, ",") + `}`
}

func TestLockouts_M15(t *testing.T) {
	putsIf := func(operator, key, value string) string {
		return denyAnywhere(everyone, puts, `"Condition":{"`+operator+`":{"aws:`+key+`":"`+value+`"}}`)
	}
	const deniesPuts, unevaluated = "denies puts to the whole account", `can't evaluate (the key "aws:PrincipalOrgID"`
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
		"likewise for a user":  {denyAnywhere(`"Principal":{"AWS":"`+userARN("ann")+`"}`, puts, inOrg), unevaluated},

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
		found := Lockouts(set, now)
		if c.want == "" && len(found) > 0 || c.want != "" && (len(found) != 1 || !strings.Contains(found[0].String(), c.want)) {
			t.Errorf("%s: got %v, want %q", name, found, c.want)
		}
		if c.want == "" {
			continue
		}
		set.Resources[0] = WithoutLockouts(set, now)[0]
		if got := decisions(t, set.Resources[0].Policy, ordersARN); got != "eve:deny" || len(Lockouts(set, now)) > 0 {
			t.Errorf("%s: the removal leaves %s", name, set.Resources[0].Policy)
		}
	}
}

func TestLockoutsOfConsumers(t *testing.T) {
	closed := document(denyAnywhere(everyone, `"Action":"kinesis:*"`))
	set := orders("", definition.Resource{Kind: definition.KindFanOut, Name: "app", ID: "app:1", Policy: closed},
		definition.Resource{Kind: metadata.KindQueue, Name: "jobs", ID: "q", Policy: closed})
	found, left := Lockouts(set, now), WithoutLockouts(set, now)
	if len(found) != 2 || found[0].Name != "app" || found[1].Denies != "queue reads" {
		t.Errorf("got %v", found)
	}
	if len(left) != 2 || left[0].Policy+left[1].Policy != "" {
		t.Errorf("the removal leaves %v", left)
	}
}

func TestRemovalKeepsABanThatCannotBeEvaluated(t *testing.T) {
	condition := `"Condition":{"StringNotEquals":{"aws:PrincipalOrgID":"o-1","aws:username":"bob"}}`
	for principals, want := range map[string]string{
		`"Principal":{"AWS":["` + account + `","` + userARN("bob") + `","` + userARN("eve") + `"]}`: "eve:deny",
		`"NotPrincipal":{"AWS":"` + userARN("ann") + `"}`:                                           "",
	} {
		set := orders(document(denyAnywhere(principals, `"Action":"kinesis:*"`, condition)))
		set.Resources = WithoutLockouts(set, now)
		if left := set.Resources[0].Policy; decisions(t, left, ordersARN) != want || len(Lockouts(set, now)) > 0 {
			t.Errorf("the removal leaves %s", left)
		}
	}
}

func TestRemovalKeepsTheOtherPartsOfAStatement(t *testing.T) {
	mixed := denyAnywhere(`"Principal":{"AWS":["`+account+`","`+userARN("eve")+`"]}`, `"Action":["kinesis:GetRecords","kinesis:DeleteStream"]`)
	left := WithoutLockouts(orders(document(mixed)), now)[0].Policy
	if decisions(t, left, ordersARN) != "eve:deny" || strings.Count(left, "DeleteStream") != 2 {
		t.Errorf("the removal leaves %s", left)
	}
}
