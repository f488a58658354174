package e2e

import (
	"fmt"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/proctest"
)

func TestWhoeverCannotDeleteAStreamCannotDestroyItsRecords(t *testing.T) {
	t.Parallel()
	source := startSite(t, "--stream", "orders")
	flags := signedFlags(t, map[string]string{"team": `actions: ["Delete*", "Describe*", "List*"]`, "reader": `actions: [GetRecords]`})
	_, stderr, _ := proctest.Command(program, nil, "access", "check", flags[len(flags)-1])
	must(t, lacks(stderr, "a trim cannot be undone", "permission: dev, team\n"))
	s := startSite(t, append(flags, "--stream", "orders", "--delivery-roles", proctest.SourceRoles(t, source.Endpoint()))...)
	deny := func(action string) {
		const arn = "arn:aws:kinesis:us-east-1:000000000000:stream/orders"
		policy := fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*","Action":"kinesis:%s","Resource":%q}]}`, action, arn)
		_, err := s.k.PutResourcePolicy(t.Context(), &kinesis.PutResourcePolicyInput{ResourceARN: new(arn), Policy: &policy})
		must(t, err)
	}
	const trim, explain = "stream trim orders --before now --yes", "access explain team orders"
	team := s.as("team")
	team.run(trim)
	must(t, lacks(s.run(explain), "a trim cannot be undone"))

	s.put("orders", "kept", 10)
	deny("DecreaseStreamRetentionPeriod")
	for _, command := range []string{"stream delete orders --yes", trim, "stream retention orders --max-size 1MiB --yes"} {
		team.fails(command, "DeleteResourcePolicy")
	}
	must(t, lacks(s.run(explain), "!a trim"))
	s.run("stream retention orders --max-size 2MiB --yes")
	team.run("stream retention orders --max-size 3MiB")
	team.fails("stream retention orders --max-size 2MiB --yes", "DeleteResourcePolicy")

	team.fails("stream fence --all --stop-consumers", "full access")
	s.run("stream fence orders")
	save := "mirror create orders --replace --save-diverged " + t.TempDir() + " --role " + proctest.SourceRole
	team.fails(save, "full access")

	deny("DeleteStream")
	team.fails("stream retention orders --max-size off", "kinesis:DeleteStream")
	s.fails("mirror create orders --replace --accept-loss 10,unrelated,limit --yes --role "+proctest.SourceRole, "kinesis:DeleteStream")
	s.awaitRecords("orders", 10)
}
