package e2e

import (
	"errors"
	"fmt"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/test/harness/proctest"
)

// warnsOf requires a command to succeed, and lacks to accept its stderr.
func (s *mirrorSite) warnsOf(line string, parts ...string) {
	s.t.Helper()
	must(s.t, lacks(s.stderrOf(line), parts...))
}

func TestCopiedSizeLimitDeletesNothingSilently(t *testing.T) {
	t.Parallel()
	a := startSite(t, "--stream", "orders:1", "--compression=off")
	b := startSite(t, "--compression=off", "--delivery-roles", proctest.SourceRoles(t, a.Endpoint()))
	for range 20 {
		_, err := a.k.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: new("k"), Data: make([]byte, 100<<10)})
		must(t, err)
	}
	b.run(mirrorAllSettings)
	b.awaitRecords("orders", 20)
	a.run("stream retention orders --max-size 8MiB --yes")
	b.warnsOf(mirrorAllSettings, "!warning")

	a.run("stream retention orders --max-size 1MiB --yes")
	a.run("stream protect orders")
	preview := []string{"has 20 records", "deletes about", "stream protect orders"}
	b.fails(mirrorAllSettings+" --dry-run", preview...)
	b.fails(mirrorAllSettings+" --yes", preview...)

	b.run("stream protect orders")
	b.warnsOf(mirrorAllSettings, "keeps its size limit", "!deletes about")
	must(t, lacks(b.run("stream retention orders"), "8MiB"))
	b.awaitRecords("orders", 20)

	b.run("stream unprotect orders")
	b.fails(mirrorAllSettings+" --accept-loss limit", "add --yes")
	b.warnsOf(mirrorAllSettings+" --accept-loss limit --yes", preview...)
	expectSameDefinitions(t, a, b)
}

// admitPartner registers a fan-out consumer whose policy lets another account read, and returns its ARN.
func (s *mirrorSite) admitPartner(name string) string {
	c := newCaller(s.t, s.Endpoint())
	c.expect("RegisterStreamConsumer", fmt.Sprintf(`{"StreamARN":"%sstream/orders","ConsumerName":%q}`, kinesisARNPrefix, name), "200 ")
	arn := kinesisARNPrefix + "stream/orders/consumer/" + s.consumerID(definition.KindFanOut, name)
	policy := fmt.Sprintf(`{"Statement":[{"Effect":"Allow","Principal":{"AWS":"111122223333"},"Action":"kinesis:SubscribeToShard","Resource":%q}]}`, arn)
	c.expect("PutResourcePolicy", fmt.Sprintf(`{"ResourceARN":%q,"Policy":%q}`, arn, policy), "200 ")
	return arn
}

func (s *mirrorSite) deregister(arn, name string) {
	c := newCaller(s.t, s.Endpoint())
	c.expect("DeregisterStreamConsumer", fmt.Sprintf(`{"ConsumerARN":%q}`, arn), "200 ")
	proctest.Eventually(s.t, func() error {
		return lacks(c.expect("ListStreamConsumers", `{"StreamARN":"`+kinesisARNPrefix+`stream/orders"}`, "200 "), "!"+name)
	})
}

func TestRevokedConsumerDoesNotReturn(t *testing.T) {
	t.Parallel()
	a, b := newSettingsSites(t)
	a.run("stream create orders --shards 1")
	arn := a.admitPartner("partner")
	b.run(mirrorAllSettings)
	b.run("mirror promote --all --force --yes --accept-loss unfenced")
	a.deregister(arn, "partner")
	proctest.Eventually(t, func() error { // the time of a promotion is rounded up to a second
		arn := b.admitPartner("newcomer")
		if r, _ := b.definitions().Find(definition.KindFanOut, "newcomer"); !r.PredatesPromotion {
			return nil
		}
		b.deregister(arn, "newcomer")
		return errors.New("the consumer is as old as the promotion")
	})
	a.run("stream fence orders")
	replace := mirrorAllSettings + " --replace --save-diverged " + t.TempDir()
	for _, line := range []string{replace + " --dry-run", replace, mirrorAllSettings} {
		a.warnsOf(line, "does not get fan-out consumer partner", "!newcomer")
		if a.consumerID(definition.KindFanOut, "partner") != "" {
			t.Fatalf("%s has brought the consumer back", line)
		}
	}
	a.admitPartner("partner")
	a.warnsOf(mirrorAllSettings, "!partner")
	expectSameDefinitions(t, b, a)
}
