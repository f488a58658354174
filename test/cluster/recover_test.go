package cluster

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// describe returns the placement of each shard, as `stream describe` reports it.
func (c *cluster) describe(t *testing.T, stream string) []harness.Shard {
	t.Helper()
	all, err := c.Shards(t.Context(), stream)
	must(t, err)
	return all
}

// TestBothInSyncDisksLost loses both in-sync copies of a shard whose third copy is behind: one disk
// is emptied, and one broker does not come back. The shard must stay offline until an operator
// accepts the loss. Then the shard must continue with the third copy and regain three in-sync
// replicas. Finally the missing broker comes back and must keep its old copy, but not serve it.
func TestBothInSyncDisksLost(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 5, "--request-timeout", "2s")
	c.createStream(t, stream, 1)
	k := c.client()
	var newest *string // the sequence number of the last put
	put := func(from, to int) error {
		for i := from; i < to; i++ {
			out, err := k.PutRecord(t.Context(), &kinesis.PutRecordInput{
				StreamName: aws.String(stream), PartitionKey: aws.String("key"), Data: fmt.Appendf(nil, "record %d", i),
			})
			if err != nil {
				return err
			}
			newest = out.SequenceNumber
		}
		return nil
	}
	const kept, lost = 60, 40
	must(t, put(0, kept))
	c.awaitReplicated(t)
	shard := c.describe(t, stream)[0]
	var nodes []string
	for _, r := range shard.Replicas {
		nodes = append(nodes, r.Node)
	}
	third := nodes[slices.IndexFunc(nodes, func(n string) bool { return n != shard.Leader })]
	c.Named(third).Kill(t)
	proctest.Eventually(t, func() error {
		if inSync := c.describe(t, stream)[0].InSync; len(inSync) != 2 || slices.Contains(inSync, third) {
			return fmt.Errorf("in sync: %v", inSync)
		}
		return nil
	})
	iteratorAfter := func(number *string) (*string, error) {
		out, err := k.GetShardIterator(t.Context(), &kinesis.GetShardIteratorInput{
			StreamName: aws.String(stream), ShardId: aws.String("shardId-000000000000"),
			ShardIteratorType: types.ShardIteratorTypeAfterSequenceNumber, StartingSequenceNumber: number,
		})
		if err != nil {
			return nil, err
		}
		return out.ShardIterator, nil
	}
	lastKept := newest
	must(t, put(kept, kept+lost))
	lastLost := newest
	afterKept, err := iteratorAfter(lastKept)
	must(t, err)
	afterLost, err := iteratorAfter(lastLost)
	must(t, err)
	burnt := slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return n == third })
	c.Named(burnt[0]).Kill(t)
	c.Named(burnt[1]).Kill(t)
	c.Named(third).StartAndWait(t)
	c.awaitFinding(t, "is offline", "start any of these brokers")
	// The shard waits for brokers that have all records and may come back.
	proctest.Eventually(t, func() error {
		if out, _, code := proctest.Command(program, nil, "cluster", "recover", "--broker", c.Addresses()); code != 1 || !strings.Contains(out, "can't be recovered yet: every record is on broker") {
			return fmt.Errorf("cluster recover says: %s", out)
		}
		return nil
	})
	emptied, away := c.Named(burnt[0]), c.Named(burnt[1])
	emptied.Wipe(t)
	emptied.StartAndWait(t)
	c.awaitFinding(t, "is offline", "start broker "+away.Name+": only its disk")
	if err := put(0, 1); err == nil {
		t.Error("a put was accepted")
	}

	var plan struct {
		AcceptLoss uint64
		Shards     []struct {
			Copies []struct {
				Node string
				End  uint64
			}
		}
		Recovered []string
	}
	look := func(args ...string) {
		t.Helper()
		out := c.operate(t, append([]string{"recover", "--json"}, args...)...)
		if err := json.Unmarshal([]byte(out), &plan); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	look("--gone", away.Name)
	if len(plan.Shards) != 1 || len(plan.Shards[0].Copies) == 0 || plan.Shards[0].Copies[0].Node != third || plan.Shards[0].Copies[0].End != kept {
		t.Errorf("the plan is %+v, want the copy of %s with %d records first", plan, third, kept)
	}
	accept := func(n uint64) []string {
		return []string{"recover", "--gone", away.Name, "--accept-loss", fmt.Sprint(n), "--json"}
	}
	c.refused(t, "Nothing was changed", accept(plan.AcceptLoss+1)...)
	look(append(accept(plan.AcceptLoss), "--reason", "a test")[1:]...)
	if len(plan.Recovered) != 1 {
		t.Errorf("recovered is %v", plan.Recovered)
	}
	proctest.Eventually(t, func() error { return put(kept, kept+1) }) // succeeds only when a second copy is in sync

	// A consumer that has read the lost records would skip the new record, which has the first lost offset.
	if _, err := k.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: afterLost}); proctest.Code(err) != "ExpiredIteratorException" {
		t.Errorf("an iterator after the lost records: %v", err)
	}
	if _, err := iteratorAfter(lastLost); proctest.Code(err) != "InvalidArgumentException" {
		t.Errorf("a checkpoint after the lost records: %v", err)
	}
	if out, err := k.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: afterKept}); err != nil || len(out.Records) == 0 {
		t.Errorf("an iterator before the lost records: %v", err)
	}
	for _, number := range []*string{lastKept, newest} {
		iterator, err := iteratorAfter(number)
		must(t, err)
		_, err = k.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: iterator})
		must(t, err)
	}

	proctest.Eventually(t, func() error {
		if inSync := c.describe(t, stream)[0].InSync; len(inSync) != 3 {
			return fmt.Errorf("in sync: %v", inSync)
		}
		return nil
	})
	away.StartAndWait(t)
	proctest.Eventually(t, func() error {
		if kept, _ := filepath.Glob(filepath.Join(away.Dir, "trash", "aside-*", "*")); len(kept) == 0 {
			return fmt.Errorf("trash/ of %s has no old copy", away.Name)
		}
		return nil
	})
	var values []string
	for _, r := range history.MustReadAll(t, c.client(), stream) {
		if !slices.Contains(values, r.Value) { // a put without an answer may be stored
			values = append(values, r.Value)
		}
	}
	if len(values) != kept+1 {
		t.Errorf("%d records are read, want %d: %v", len(values), kept+1, values)
	}
	out, notes, code := proctest.Command(program, nil, "cluster", "recover", "--broker", c.Addresses()) // a scan may still run
	if code != 0 || out != "no shard needs to be recovered: each has a leader\n" {
		t.Errorf("after the recovery: status %d\n%s%s", code, out, notes)
	}
}
