package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/proctest"
)

const (
	guardedARN = streamARNs + "orders"
	freeze     = `{"Sid":"Freeze","Effect":"Deny","Principal":{"AWS":"000000000000"},"Action":"kinesis:PutRecord*","Resource":"` + guardedARN + `"}`
	perimeter  = `{"Sid":"Perimeter","Effect":"Deny","Principal":"*","Action":"kinesis:*","Resource":"` + guardedARN + `",
		"Condition":{"StringNotEquals":{"aws:PrincipalOrgID":"o-1"}}}`
)

var banOfAnn = policyStatement("Deny", "ann", guardedARN, "PutRecord", "GetRecords")

// checkOnlyAnnIsBanned requires that bob can put and read, and that ann can do neither.
func (s *mirrorSite) checkOnlyAnnIsBanned() {
	s.t.Helper()
	for key, want := range map[string]string{"ann": "AccessDeniedException", "bob": ""} {
		_, err := s.clientOf(key).PutRecord(s.t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: &key, Data: []byte(key)})
		if (err == nil) != (want == "") || err != nil && proctest.Code(err) != want {
			s.t.Errorf("a put of %s gets %v, want %q", key, err, want)
		}
	}
	must(s.t, s.checkReaders("orders", "!ann", "bob"))
}

func TestPromotionStopsAtAFreezeOfTheSource_M15(t *testing.T) {
	t.Parallel()
	for name, command := range map[string]string{
		"migration":      "mirror promote orders --yes --accept-loss unfenced",
		"lost source":    "mirror promote --all --force --yes",
		"running source": "mirror promote orders --force --yes",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := startGuardedSites(t)
			a.putPolicy(guardedARN, banOfAnn, freeze)
			b.mirror("orders", "--role site")
			b.awaitReaders("orders", "bob")
			if name == "lost source" {
				a.Kill(t)
			}
			const cause = `statement 2 ("Freeze") in the policy of the stream denies puts to the whole account`
			_, refusal := b.try(command)
			must(t, lacks(fmt.Sprint(refusal), cause, "exit status 1"))
			must(t, lacks(b.run("mirror status orders"), cause))
			must(t, lacks(b.as("blind").run("mirror status orders"), "denies puts", "!Freeze"))
			must(t, lacks(b.run(command+" --json "+proctest.LossOverride(refusal.Error())), "removed a Deny", "statement 2"))
			b.checkOnlyAnnIsBanned()
		})
	}
}

// TestDrillStopsAtADenyOfEverything has the Deny at the mirror, because a Shardstream source would refuse to show it.
func TestDrillStopsAtADenyOfEverything_M15(t *testing.T) {
	t.Parallel()
	a, b := startGuardedSites(t)
	a.putPolicy(guardedARN, banOfAnn)
	b.mirror("orders", "--role site")
	b.awaitReaders("orders", "bob")
	app := proctest.RegisterConsumer(t, b.k, "orders", "app")
	b.putPolicy(app, `{"Effect":"Deny","Principal":"*","Action":"kinesis:SubscribeToShard","Resource":"`+app+`"}`)
	b.putPolicy(guardedARN, perimeter, banOfAnn)
	a.Kill(t)

	const failOver = "mirror promote --all --force --yes"
	causes := []string{"Perimeter", "aws:PrincipalOrgID", "fan-out consumer app denies fan-out reads"}
	b.fails(failOver, causes...)
	out, refusal := b.try("mirror promote --all --dry-run --timeout 1s")
	must(t, lacks(out+fmt.Sprint(refusal), append(causes, "exit status 1", "mirror promote --accept-loss policies", "!mirror update", `!\"`)...))
	must(t, lacks(b.run("mirror update orders --accept-loss policies"), "!removed a Deny"))
	out, _ = b.try("mirror promote --all --dry-run --timeout 1s")
	must(t, lacks(out, append(causes, "does not follow the source's policies")...))
	b.run(failOver + " --accept-loss policies")
	b.checkOnlyAnnIsBanned()
	left, err := b.k.GetResourcePolicy(t.Context(), &kinesis.GetResourcePolicyInput{ResourceARN: &app})
	must(t, err)
	must(t, lacks(*left.Policy, "!Deny"))
}

func TestPromotionKeepsTheDeniesThatSpareSomeone_M15(t *testing.T) {
	t.Parallel()
	a, b := startGuardedSites(t)
	denyIf := func(sid, condition string) string {
		return fmt.Sprintf(`{"Sid":%q,"Effect":"Deny","Principal":"*","Action":"kinesis:*","Resource":%q,"Condition":%s}`, sid, guardedARN, condition)
	}
	b.mirror("orders", "--role site")
	b.awaitReaders("orders", "bob")
	a.Kill(t)
	b.putPolicy(guardedARN,
		denyIf("Allowlist", `{"StringNotEquals":{"aws:username":["ann","bob"]}}`),
		denyIf("Ban", `{"StringEquals":{"aws:username":"ann"},"StringNotEquals":{"aws:SourceVpce":"vpce-1"}}`),
		denyIf("TLS", `{"Bool":{"aws:SecureTransport":"false"}}`))

	const failOver = "mirror promote --all --force --yes"
	const allowlist = `("Allowlist") in the policy of the stream denies reads to your access key`
	out, _ := b.try("mirror promote --all --dry-run --timeout 1s")
	must(t, lacks(out, allowlist))
	b.fails(failOver, "aws:SourceVpce", `("TLS") in the policy of the stream denies reads to the whole account`, "!Allowlist")
	must(t, lacks(b.run(failOver+" --accept-loss policies --json"), "removed a Deny", "stays in force: statement 1", "stays in force: statement 2"))
	b.checkOnlyAnnIsBanned()
	must(t, b.checkReaders("orders", "!dev"))
}

func TestLiftedDenyEndsAfterAFailback(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	early, late := readStatement("Deny", "early", "orders"), readStatement("Deny", "late", "orders")
	policyAt := func(s *failoverSite) string {
		out, err := s.k.GetResourcePolicy(t.Context(), &kinesis.GetResourcePolicyInput{ResourceARN: new(guardedARN)})
		must(t, err)
		return *out.Policy
	}
	a.run("stream create orders --shards 1")
	a.put("orders", "first", 5)
	a.putPolicy(guardedARN, early, late)
	b.mirror("orders")
	b.awaitRecords("orders", 5)
	a.run("stream fence orders")
	b.insist("mirror promote orders --force --yes")

	b.putPolicy(guardedARN, late)
	a.run("mirror create orders --replace --with-settings --dry-run --role " + proctest.SourceRole)
	a.putPolicy(guardedARN, early, late, strings.ReplaceAll(late, "late", "uncopied"))
	a.run("mirror create orders --replace --yes --role " + proctest.SourceRole)
	must(t, lacks(policyAt(a), "!user/early", "user/late", "user/uncopied"))
	_, err := b.k.DeleteResourcePolicy(t.Context(), &kinesis.DeleteResourcePolicyInput{ResourceARN: new(guardedARN)})
	must(t, err)
	proctest.Eventually(t, func() error { return lacks(policyAt(a), "!user/late", "user/uncopied") })
	out, err := a.try("mirror promote orders --dry-run")
	must(t, lacks(out+fmt.Sprint(err), "additional Deny statements", "--accept-loss settings"))
}
