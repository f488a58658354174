package e2e

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/proctest"
)

// checkpoint gives an application a checkpoint at a record.
func (s *mirrorSite) checkpoint(table string, r types.PutRecordsResultEntry) {
	s.t.Helper()
	must(s.t, lacks(s.putLease(table, *r.ShardId, *r.SequenceNumber), "200 "))
}

// awaitConsumerStatus waits until lacks accepts the output and the exit status of `cluster status --consumers`, and the metrics.
func (s *mirrorSite) awaitConsumerStatus(metric string, parts ...string) {
	s.t.Helper()
	proctest.Eventually(s.t, func() error {
		page, err := s.Get(s.t.Context(), "/metrics")
		if err != nil || lacks(page, metric) != nil {
			return errors.Join(err, fmt.Errorf("the metrics lack %s", metric))
		}
		return lacks(fmt.Sprint(s.Operate(s.t.Context(), "cluster", "status", "--consumers")), parts...)
	})
}

func TestSizeLimitWarnsBeforeALossAndReportsIt(t *testing.T) {
	t.Parallel()
	s := startSite(t, "--stream", "orders:1", "--compression=off", "--queues-on-provisioned")
	putTenthsOfAMiB := func(tenths int) {
		for range tenths {
			_, err := s.k.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: new("k"), Data: make([]byte, 1<<20/10)})
			must(t, err)
		}
	}
	s.createLeaseTables("billing")
	s.checkpoint("billing", s.put("orders", "a", 1)[0])
	s.run("queue create jobs orders")
	putTenthsOfAMiB(18)
	s.fails("stream retention orders --max-size 500GB", "exceeds 466 GiB", "has 19 records", "deletes none now", "!warning")
	s.fails("stream retention orders --max-size 1MiB", "deletes about", "billing (kcl) loses")
	s.run("stream retention orders 48h --max-size 2MiB --yes")
	s.fails("stream retention orders 24h", "has 19 records", "deletes none now", "!warning")
	s.awaitConsumerStatus(`size_limit_used_ratio{consumer="billing",kind="kcl",stream="orders"} 0.`,
		"kcl billing of stream orders is about to lose", "queue jobs of stream orders is about to lose", "--max-size", "exit status 1")
	s.awaitOutput("consumers list", "billing (kcl, orders): it is about to lose records", "jobs (queue, orders): it is about to lose records")
	s.awaitOutput("queue describe jobs", "is about to lose records")

	putTenthsOfAMiB(10)
	s.awaitConsumerStatus(`loss_cause{cause="size-limit",consumer="billing"`,
		"kcl billing of stream orders has lost", "size limit of 2.0 MiB", "--max-size", "!stream's retention", "exit status 1")
	s.awaitOutput("queue describe jobs", "has lost", "size limit of 2.0 MiB", "is about to lose records")

	s.run("stream retention orders --max-size 1GiB")
	s.run("consumers rewind billing --to trim-horizon --yes")
	s.awaitConsumerStatus("lag_records", "!billing")
}

func TestTrimNamesAndReportsOnlyTheConsumersThatLoseRecords(t *testing.T) {
	t.Parallel()
	s := startSite(t, "--stream", "orders:1")
	registered, err := s.k.RegisterStreamConsumer(t.Context(), &kinesis.RegisterStreamConsumerInput{
		StreamARN: new("arn:aws:kinesis:us-east-1:000000000000:stream/orders"), ConsumerName: new("push"),
	})
	must(t, err)
	receiveAfter := func(r types.PutRecordsResultEntry) {
		proctest.Eventually(t, func() error {
			out, err := s.k.SubscribeToShard(t.Context(), &kinesis.SubscribeToShardInput{
				ConsumerARN: registered.Consumer.ConsumerARN, ShardId: r.ShardId,
				StartingPosition: &types.StartingPosition{Type: types.ShardIteratorTypeAfterSequenceNumber, SequenceNumber: r.SequenceNumber},
			})
			if err != nil {
				return err
			}
			<-out.GetStream().Events()
			return out.GetStream().Close()
		})
		s.awaitOutput("consumers describe push", "started", "!(subscribed)")
	}
	first := s.put("orders", "a", 1)[0]
	receiveAfter(first)
	old := s.put("orders", "b", 5)
	trim := "stream trim orders --before " + nextSecond().Format(time.RFC3339Nano)
	s.put("orders", "c", 4)
	s.createLeaseTables("slow", "quick")
	s.checkpoint("slow", old[1])
	s.checkpoint("quick", old[4])

	s.fails(trim, "has 10 records", "deletes 6 records", "slow (kcl) loses unread records: 3", "push (fan-out) loses unread records: 5", "!quick")
	s.run(trim + " --yes")
	s.awaitConsumerStatus(`loss_cause{cause="trim",consumer="slow"`,
		"slow of stream orders has lost 3 records", "push of stream orders has lost 5 records", "a trim", "!quick", "exit status 1")
	receiveAfter(first)
	s.awaitOutput("consumers describe push --json", `"records": 0`, "has lost 5 records")
}

func TestLossesAmongCopiedRecords(t *testing.T) {
	t.Parallel()
	source := startSite(t, "--stream", "orders:1")
	old := source.put("orders", "a", 5)
	trim := "stream trim orders --before " + nextSecond().Format(time.RFC3339Nano)
	source.put("orders", "b", 4)
	m := startMirrorSite(t, source.Endpoint(), "--function", "charge=http://127.0.0.1:1")
	m.mirror("orders")
	m.catchUp("orders")
	m.run("mapping create charge orders --standby")
	m.run("mapping pause charge")
	source.Kill(t)
	m.fails("stream trim orders --before now", "may not have copied")
	m.run("mirror promote orders --force --yes --accept-loss unfenced")
	m.createLeaseTables("slow", "quick")
	m.checkpoint("slow", old[1])
	m.checkpoint("quick", old[4])

	m.fails(trim, "deletes 5 records", "slow (kcl) loses unread records: 3", "(mapping) loses unread records: 5", "!quick")
	m.run(trim + " --yes")
	want := []string{"slow (kcl, orders): it has lost 3 records", "(mapping, orders): it has lost 5 records", "!quick (kcl, orders): it has lost"}
	m.awaitOutput("consumers list", want...)
	m.Kill(t) // the shard leader forgets the offsets of the checkpoints
	m.StartAndWait(t)
	m.awaitOutput("consumers list", want...)
}

func TestTrimOfAMirrorAheadOfTheSourcesConsumers(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	a.run("stream create orders --shards 1")
	a.put("orders", "never copied", 3) // so that the offsets of the sites differ
	a.trim("orders", nextSecond())
	a.createLeaseTables("slow", "quick")
	b.mirror("orders", "--leases slow,quick")
	for s, flags := range map[*failoverSite]string{a: " --from trim-horizon", b: " --standby"} {
		s.run("mapping create charge orders" + flags)
		s.run("queue create idle orders" + flags)
		s.run("queue create q-orders orders" + flags)
		s.run("channel create raw orders --bucket lake --role lake --format string --freshness 15m" + flags)
	}
	b.run("queue create unmatched orders --standby")
	a.run("mapping pause charge")
	a.awaitOutput("mapping describe charge --json", `"Disabled"`)
	old := a.put("orders", "old", 5)
	a.checkpoint("slow", old[1])
	a.checkpoint("quick", old[4])
	b.awaitRecords("orders", 5)
	b.trim("orders", nextSecond())

	awaitDrill := func(parts ...string) {
		t.Helper()
		proctest.Eventually(t, func() error { return lacks(fmt.Sprint(b.try("mirror promote orders --dry-run")), parts...) })
	}
	awaitDrill("5 records that queue q-orders", "exit status 1")
	a.workOnQueue("orders")
	awaitDrill("5 records that mapping charge", "5 records that queue idle", "5 records that channel raw", "3 records that application slow",
		"!that queue q-orders", "!that queue unmatched", "!that application quick")

	a.Kill(t)
	must(t, lacks(b.run("mirror promote orders --force --yes --accept-loss unfenced --json"), "5 records that mapping charge"))
	b.Kill(t) // the shard leader forgets the offsets of the checkpoints
	b.StartAndWait(t)
	b.awaitOutput("consumers list", "(mapping, orders): it has lost 5 records", "idle (queue, orders): it has lost 5 records",
		"slow (kcl, orders): it has lost 3 records", "!q-orders (queue", "!unmatched (queue", "!quick (kcl, orders): it has lost")
	b.awaitOutput("channel describe raw", "has lost 5 records")
}

func TestTrimInsideAnArchivedChunkReportsTheLoss(t *testing.T) {
	t.Parallel()
	s := startSite(t, "--stream", "orders:1", "--archive", t.TempDir(), "--archive-after", "1s")
	old := s.put("orders", "a", 5)
	cutoff := nextSecond()
	s.put("orders", "b", 4)
	s.createLeaseTables("slow", "quick")
	s.checkpoint("slow", old[1])
	s.checkpoint("quick", old[4])
	_, err := s.k.UpdateShardCount(t.Context(), &kinesis.UpdateShardCountInput{ // a closed shard is archived at once
		StreamName: new("orders"), TargetShardCount: new(int32(2)), ScalingType: types.ScalingTypeUniformScaling,
	})
	must(t, err)
	proctest.Eventually(t, func() error { // until only the archive has the records
		return lacks(fmt.Sprint(s.Operate(t.Context(), "stream", "describe", "orders", "--json")), `"start": 9`)
	})

	s.run("stream trim orders --yes --before " + cutoff.Format(time.RFC3339Nano))
	s.awaitOutput("consumers list", "slow (kcl, orders): it has lost 3 records", "!quick (kcl, orders): it has lost")
	s.fails("stream trim orders --before now", "has 4 records", "deletes 4 records")
}
