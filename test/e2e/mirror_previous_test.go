package e2e

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestPreviousReleaseAndMirrors checks that 1.0.0 fails at mirrored shards. It computes numbers from offsets, and
// these mirrors begin after the source's first records, so its numbers and its ends of shards would be wrong.
func TestPreviousReleaseAndMirrors(t *testing.T) {
	before := releaseWithoutCompression(t)
	source := startSite(t, "--stream", "orders")
	m := startMirrorSite(t, source.Endpoint(), "--default-compression", "off")
	gateway := m.cluster.Add(cluster.Gateway, "old", "--no-deliver", "--request-timeout", "2s")
	gateway.Program = before
	cluster.Serve(t, gateway)
	old := client(gateway.Endpoint(), once, wholeStreams)
	source.put("orders", "skipped", 100)
	m.mirror("orders", "--from latest")
	source.put("orders", "closed", 10)
	proctest.Split(t, source.k, "orders", shard0, middleHash)
	source.put("orders", "open", 20)
	copied := m.awaitRecords("orders", 30)
	firsts := make(map[string]string)
	for _, r := range copied {
		if firsts[r.ShardID] == "" {
			firsts[r.ShardID] = r.SequenceNumber
		}
	}

	refused := func(what string, records int, err error) {
		t.Helper()
		if records > 0 || !strings.HasPrefix(proctest.Code(err), "InternalFailure") {
			t.Errorf("%s: %d records, error %v", what, records, err)
		}
	}
	check := func(phase string) {
		proctest.Eventually(t, func() error {
			if got, want := proctest.Shards(t, old, "orders"), proctest.Shards(t, m.k, "orders"); !reflect.DeepEqual(got, want) {
				return fmt.Errorf("%s: the old gateway lists other shards", phase)
			}
			return nil
		})
		arn := proctest.RegisterConsumer(t, m.k, "orders", phase)
		for shard, number := range firsts {
			for _, in := range []kinesis.GetShardIteratorInput{
				{ShardIteratorType: types.ShardIteratorTypeTrimHorizon},
				{ShardIteratorType: types.ShardIteratorTypeAtSequenceNumber, StartingSequenceNumber: &number},
				{ShardIteratorType: types.ShardIteratorTypeAfterSequenceNumber, StartingSequenceNumber: &number},
				{ShardIteratorType: types.ShardIteratorTypeAtTimestamp, Timestamp: proctest.AwaitActive(t, m.k, "orders").StreamCreationTimestamp},
			} {
				in.StreamName, in.ShardId = new("orders"), &shard
				what := fmt.Sprint(phase, " ", shard, " ", in.ShardIteratorType)
				reads, err := history.ReadShard(t.Context(), old, &in)
				refused(what, len(reads), err)

				// Behind a load balancer, an iterator goes from one release to the other.
				it, err := m.k.GetShardIterator(t.Context(), &in)
				must(t, err)
				_, err = old.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: it.ShardIterator})
				refused(what+" with a new iterator", 0, err)
				if it, err := old.GetShardIterator(t.Context(), &in); err == nil {
					_, err := m.k.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: it.ShardIterator})
					must(t, lacks(fmt.Sprint(what, err), "upgrade all gateways"))
				}
			}
			out, err := old.SubscribeToShard(t.Context(), &kinesis.SubscribeToShardInput{
				ConsumerARN: &arn, ShardId: &shard, StartingPosition: &types.StartingPosition{Type: types.ShardIteratorTypeAfterSequenceNumber, SequenceNumber: &number},
			})
			events := 0
			if err == nil {
				if _, got := <-out.GetStream().Events(); got {
					events++
				}
				err = out.GetStream().Close()
			}
			refused(fmt.Sprint(phase, " ", shard, " SubscribeToShard"), events, err)
		}
		must(t, lacks(gateway.Output(), updateAdvice))
		if os.Getenv("SHARDSTREAM_LONG") != "" { // the old command retries for a minute
			_, stderr, status := proctest.Command(before, nil, "backup", t.TempDir(), "--broker", m.GRPC)
			must(t, lacks(fmt.Sprint("status ", status, ": ", stderr), "status 1:", updateAdvice))
		}
		dir := t.TempDir() + "/data"
		_, stderr, status := proctest.Command(before, nil, "restore", m.backUp(), "--data-dir", dir)
		must(t, lacks(fmt.Sprint("status ", status, ": ", stderr), "status 1:", "newer"))
	}
	put := func() error {
		_, err := old.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: new("k"), Data: []byte("x")})
		return err
	}

	check("mirror")
	if err := put(); err == nil {
		t.Error("the old gateway has put a record into a mirror")
	}
	must(t, lacks(gateway.Output(), "is a mirror"))
	m.promote("orders", "--force --accept-loss unfenced --new-shards")
	check("promoted")
	must(t, put())
	m.awaitRecords("orders", 31)
}

// TestPreviousReleaseAndKeptShards_M6 checks that a gateway of 1.1.0 gives no client a wrong number of a promoted shard.
func TestPreviousReleaseAndKeptShards_M6(t *testing.T) {
	before := os.Getenv("SHARDSTREAM_110")
	if before == "" {
		t.Skip("`make test ONLY=upgrade` runs it with release 1.1.0")
	}
	source := startSite(t, "--stream", "orders")
	m := startMirrorSite(t, source.Endpoint())
	gateway := m.cluster.Add(cluster.Gateway, "old", "--no-deliver", "--request-timeout", "2s")
	gateway.Program = before
	cluster.Serve(t, gateway)
	old := client(gateway.Endpoint(), once, wholeStreams)
	source.put("orders", "copied", 10)
	m.mirror("orders")
	m.awaitRecords("orders", 10)
	drill, _ := m.try("mirror promote --all --dry-run")
	must(t, lacks(drill, "1 gateway of an older release"))
	m.run("mirror promote orders --force --yes --accept-loss unfenced")
	m.put("orders", "own", 1)
	status, _, exit := proctest.Command(program, nil, "cluster", "status", "--broker", m.GRPC)
	if must(t, lacks(status, "gateways of an older release fail for the promoted stream orders")); exit == 0 {
		t.Error("cluster status exits with 0")
	}

	proctest.Eventually(t, func() error {
		_, err := old.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: new("k"), Data: []byte("x")})
		if err == nil {
			t.Fatal("the old gateway has numbered a record of a promoted shard")
		}
		return lacks(gateway.Output(), "upgrade the gateway")
	})
	want := m.awaitRecords("orders", 11)
	from := &kinesis.GetShardIteratorInput{StreamName: new("orders"), ShardId: new(shard0), ShardIteratorType: types.ShardIteratorTypeTrimHorizon}
	if got, err := history.ReadShard(t.Context(), old, from); err == nil || !slices.Equal(got, want[:min(len(got), 10)]) {
		t.Errorf("the old gateway has read %d records, with the error %v", len(got), err)
	}
}
