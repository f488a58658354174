package cluster

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/mtls"
	"shardstream/test/faults/chaos/network"
	"shardstream/test/harness/certs"
	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// secure turns on mTLS.
func (z *threeZones) secure() {
	const year = 365 * 24 * time.Hour // the status warns of a near expiry
	ca := certs.New(z.t)
	z.useCerts(ca.Folder("operator", mtls.Operator, year))
	for _, n := range z.Nodes() {
		role := mtls.Gateway
		if slices.Contains(z.Brokers, n) {
			role = mtls.Broker
		}
		n.Flags = append(n.Flags, "--certs", ca.Folder(n.Name, role, year))
	}
}

// TestLinksOfAQueueLeaderAreCut cuts a queue leader off from a shard leader, first without a relay and then with one.
func TestLinksOfAQueueLeaderAreCut(t *testing.T) {
	form.Alone(t, "test-long", "links")
	t.Parallel()
	z := startThreeZones(t, false, func(z *threeZones) {
		z.secure()
		z.BrokerFlags = append(z.BrokerFlags, "--leaders", "spread")
		z.GatewayFlags = append(z.GatewayFlags, "--queues-on-provisioned")
	})
	k := proctest.Retrying(z.through(0))
	source := []types.QueueStreamConfiguration{{StreamARN: proctest.AwaitActive(t, k, stream).StreamARN}}

	// The Raft leader must be the relay, because a broker that is cut off from it loses its leaderships.
	relay := z.Named(z.awaitHealthy(t).Raft.Leader)
	var name string
	var arn *string
	queueLeader := relay
	for i := 0; queueLeader == relay; i++ {
		name = fmt.Sprint("q", i)
		arn = succeed(t, k.CreateQueue, &kinesis.CreateQueueInput{QueueName: &name, StreamConfigurationList: source}).QueueDescription.QueueARN
		z.awaitHealthy(t)
		queueLeader = z.Named(z.describe(t, "queue/"+path.Base(*arn))[0].Leader)
	}
	shards := z.describe(t, stream)
	shard := slices.IndexFunc(shards, func(s harness.Shard) bool { return s.Leader != relay.Name && s.Leader != queueLeader.Name })
	shardLeader, hashKey := z.Named(shards[shard].Leader), proctest.Shards(t, k, stream)[shard].HashKeyRange.StartingHashKey

	deliver := func(data string) {
		succeed(t, k.PutRecord, &kinesis.PutRecordInput{StreamName: new(stream), PartitionKey: new("k"), ExplicitHashKey: hashKey, Data: []byte(data)})
		proctest.Eventually(t, func() error {
			out, err := k.ReceiveQueueRecords(t.Context(), &kinesis.ReceiveQueueRecordsInput{QueueARN: arn, WaitTimeSeconds: new(int32(1))})
			if err != nil || len(out.QueueRecords) == 0 || string(out.QueueRecords[0].Data) != data {
				return fmt.Errorf("the record %q has not arrived: %v", data, err)
			}
			succeed(t, k.AcknowledgeQueueRecords, &kinesis.AcknowledgeQueueRecordsInput{
				QueueARN: arn, Entries: []types.AcknowledgeQueueRecordsRequestEntry{{ReceiptHandle: out.QueueRecords[0].ReceiptHandle}},
			})
			return nil
		})
	}
	awaitCommand := func(pattern string, args ...string) {
		proctest.Eventually(t, func() error {
			out, err := z.Run(t.Context(), append(args, "--endpoint", z.gateways[0].Endpoint())...)
			if !regexp.MustCompile(pattern).MatchString(out) {
				return fmt.Errorf("want %s in\n%s%v", pattern, out, err)
			}
			return nil
		})
	}
	awaitSeries := func(b *broker, exists bool, series string) {
		proctest.Eventually(t, func() error {
			page, err := b.Get(t.Context(), "/metrics")
			if err == nil && strings.Contains(page, series) != exists {
				err = fmt.Errorf("%s exports %s: %t", b.Name, series, !exists)
			}
			return err
		})
	}
	visible := fmt.Sprintf(`shardstream_queue_visible_records{path="records",queue=%q`, name)

	deliver("direct")
	// A firewall in front of the gRPC port leaves the shard leader's own connections intact, so it keeps its shards.
	firewall := network.Rule{CutPort: 7070}
	z.Set(z.Hosts[queueLeader], z.Hosts[shardLeader], firewall)
	z.Set(z.Hosts[relay], z.Hosts[shardLeader], firewall)
	cause := "its leader can't reach broker " + shardLeader.Name
	awaitCommand(`(?s)`+cause+`.*oldest record:? +unknown`, "queue", "describe", name)
	awaitCommand(name+`.*unreadable`, "consumers", "list")
	z.awaitFinding(t, cause, "network")
	awaitSeries(queueLeader, false, visible)
	awaitSeries(queueLeader, false, fmt.Sprintf(`shardstream_queue_oldest_record_seconds{queue=%q`, name))
	awaitSeries(relay, false, fmt.Sprintf(`shardstream_consumer_lag_records{consumer=%q`, name))
	awaitSeries(relay, true, fmt.Sprintf(`shardstream_consumer_trouble{consumer=%q,kind="queue",reason="stalled"`, name))

	z.Set(z.Hosts[relay], z.Hosts[shardLeader], network.Rule{})
	deliver("relayed")
	awaitCommand(`oldest record:? +none\n`, "queue", "describe", name)

	z.Heal()
	deliver("healed")
	awaitSeries(queueLeader, true, visible)
}
