package e2e

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/definition"
	"shardstream/test/harness/proctest"
)

// warnsOf requires a command to succeed, and lacks to accept its stderr.
func (s *site) warnsOf(line string, parts ...string) {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), program, append(strings.Fields(line), "--endpoint", s.Endpoint())...)
	var stderr strings.Builder
	cmd.Env, cmd.Stderr = s.operator.Env, &stderr
	if err := cmd.Run(); err != nil {
		s.t.Fatalf("%s: %v\n%s", line, err, &stderr)
	}
	must(s.t, lacks(stderr.String(), parts...))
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
	b.warnsOf(mirrorAllSettings+" --dry-run", preview...)

	b.run("stream protect orders")
	b.warnsOf(mirrorAllSettings, "keeps its size limit", "!deletes about")
	must(t, lacks(b.run("stream retention orders"), "8MiB"))
	b.awaitRecords("orders", 20)

	b.run("stream unprotect orders")
	b.warnsOf(mirrorAllSettings, preview...)
	expectSameDefinitions(t, a, b)
}

// admitPartner registers a fan-out consumer whose policy lets another account read, and returns its ARN.
func (s *site) admitPartner(name string) string {
	c := newCaller(s.t, s.Endpoint())
	c.expect("RegisterStreamConsumer", fmt.Sprintf(`{"StreamARN":"%sstream/orders","ConsumerName":%q}`, kinesisARNPrefix, name), "200 ")
	arn := kinesisARNPrefix + "stream/orders/consumer/" + s.consumerID(definition.KindFanOut, name)
	policy := fmt.Sprintf(`{"Statement":[{"Effect":"Allow","Principal":{"AWS":"111122223333"},"Action":"kinesis:SubscribeToShard","Resource":%q}]}`, arn)
	c.expect("PutResourcePolicy", fmt.Sprintf(`{"ResourceARN":%q,"Policy":%q}`, arn, policy), "200 ")
	return arn
}

func TestRevokedConsumerIsReportedAndDoesNotReturn(t *testing.T) {
	t.Parallel()
	a, b := newSettingsSites(t)
	a.run("stream create orders --shards 1")
	arn := a.admitPartner("partner")
	b.run(mirrorAllSettings)
	newCaller(t, a.Endpoint()).expect("DeregisterStreamConsumer", fmt.Sprintf(`{"ConsumerARN":%q}`, arn), "200 ")
	b.fails(mirrorAllSettings, "only the mirror has the policy of fan-out consumer partner")
	b.awaitOutput("mirror status orders", "PROBLEM", "the policy of fan-out consumer partner")
}
