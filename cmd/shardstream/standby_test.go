package main

import (
	"os"
	"path/filepath"
	"testing"
)

const standbySummary = `200{"StreamDescriptionSummary":{"StreamName":"orders","StreamARN":"` + ordersARN + `","StreamStatus":"ACTIVE"}`

var createsConsumer = []string{"mapping create charge orders", "queue create q orders", "channel create c orders --bucket lake"}

func TestStandbyIsRefusedBeforeItsCreation(t *testing.T) {
	t.Parallel()
	for _, create := range createsConsumer {
		for end, want := range map[string]string{"}": "has no standby", `,"ShardstreamMirror":false}`: "is not a mirror"} {
			if g := startScript(t, standbySummary+end).expect(t, create+" --standby", exitFailure, want); len(g.requests) != 1 {
				t.Errorf("the gateway got %q", g.requests)
			}
		}
		startScript(t, "cut").expect(t, create+" --standby --create-stream", exitUsage, "needs a mirror").got(t)
	}
}

func TestActiveConsumerOfAMirrorNeedsConsent(t *testing.T) {
	t.Parallel()
	const mirror = standbySummary + `,"ShardstreamMirror":true}`
	for _, create := range createsConsumer {
		if g := startScript(t, mirror).expect(t, create, exitFailure, "is a mirror.*--standby.*--accept-loss duplicates"); len(g.requests) != 1 {
			t.Errorf("the gateway got %q", g.requests)
		}
		g := startScript(t, mirror, `400{"__type":"ValidationException"}`).expect(t, create+" --accept-loss duplicates", exitFailure, "")
		if len(g.requests) != 2 {
			t.Errorf("with consent, the gateway got %q", g.requests)
		}
	}
}

func TestStandbysBeginAtThePromotion(t *testing.T) {
	t.Parallel()
	source := startNode(t, "--stream=orders:1", "--console=off")
	roles, buckets := filepath.Join(t.TempDir(), "roles.yaml"), t.TempDir()
	must(t, os.Mkdir(filepath.Join(buckets, "lake"), 0o700))
	writeFile(t, roles, `roles: [{arn: "arn:aws:iam::000000000000:role/far", access-key: a, secret-key: s, region: us-east-1,
  kinesis: {endpoint: "`+source.endpoint+`", streams: ["*"]}},
  {arn: "arn:aws:iam::000000000000:role/shardstream", endpoint: "file://`+buckets+`", buckets: [lake]}]`)
	function := startFunction(t)[:2]
	n := startNode(t, append(function, "--transition-delay=0s", "--queues-on-provisioned", "--delivery-roles", roles)...)
	cli := n.at(t)
	runCLI(t, "first\n", "put", "orders", "--partition-key", "k", "--endpoint", source.endpoint)
	cli("mirror create orders --role far --poll 200ms", exitOK)
	cli("mirror status orders --wait", exitOK)

	cli("mapping create charge orders --standby --retries 0 --json", exitOK, `"standby": true`, `"state": "Enabled"`, "TRIM_HORIZON")
	cli("queue create waits orders --standby", exitOK, "^arn:")
	cli("channel create c orders --bucket lake --format string --freshness 1s --standby", exitOK, "^arn:")
	cli("channel list", exitOK, `ACTIVE,standby +orders +s3://lake +0 +0 +1 .* none`)
	cli("channel status c --wait", exitFailure, "is a standby")
	cli("queue create active orders", exitFailure, "--accept-loss duplicates")
	cli("queue create active orders --accept-loss duplicates", exitOK, "^arn:")
	cli("mapping list", exitOK, `Enabled,standby +0 +0 +1 .* none`)
	n.until("queue list", `waits +ACTIVE,standby +orders +1 +0`)
	n.until("consumers list", `(?s)mapping \(charge, standby\).*queue \(standby\)|queue \(standby\).*mapping \(charge, standby\)`)

	cli("mirror promote orders --force --yes --accept-loss unfenced", exitOK)
	n.until("mapping list", `Enabled +0 +1 +0`)
	cli("channel status c --wait", exitOK, "ACTIVE, created", "delivered +1 record")
	cli("queue receive waits", exitOK, "first")
	cli("queue create late orders --standby", exitFailure, "is not a mirror")
}
