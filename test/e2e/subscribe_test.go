package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/plainbody"
	"shardstream/test/harness/proctest"
)

// wholeStreams keeps the SDK from closing an event stream early. See package plainbody.
func wholeStreams(o *kinesis.Options) {
	o.HTTPClient = plainbody.Client(awshttp.NewBuildableClient())
}

// follow reads a shard with subscriptions, from its oldest record on. Each subscription begins where
// the previous one ended. follow stops when until returns true or the shard ends. It returns the data
// of the records, and the shard's children.
func follow(ctx context.Context, c *kinesis.Client, arn, shard string, until func(records []string) bool) (records []string, children []types.ChildShard, err error) {
	position := &types.StartingPosition{Type: types.ShardIteratorTypeTrimHorizon}
	for {
		out, err := c.SubscribeToShard(ctx, &kinesis.SubscribeToShardInput{ConsumerARN: &arn, ShardId: &shard, StartingPosition: position})
		if err != nil {
			return records, nil, err
		}
		events := out.GetStream()
		for e := range events.Events() {
			event := e.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent).Value
			for _, r := range event.Records {
				records = append(records, string(r.Data))
			}
			if event.ContinuationSequenceNumber == nil {
				return records, event.ChildShards, events.Close()
			}
			position = &types.StartingPosition{Type: types.ShardIteratorTypeAfterSequenceNumber, SequenceNumber: event.ContinuationSequenceNumber}
			if until(records) {
				return records, nil, events.Close()
			}
		}
		if err := errors.Join(events.Err(), events.Close()); err != nil {
			return records, nil, err
		}
	}
}

// TestSmokeGoSDKSubscribes subscribes to a shard that is split, and then to its children.
func TestSmokeGoSDKSubscribes(t *testing.T) {
	n := start(t, "--ephemeral", "--transition-delay", "0s")
	c := client(n.endpoint, wholeStreams)
	const name = "fanout"
	proctest.CreateStream(t, c, name, 1)
	arn := proctest.RegisterConsumer(t, c, name, "go")
	put := func(from, to int) {
		t.Helper()
		for i := from; i < to; i++ {
			if _, err := c.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: aws.String(name), Data: fmt.Appendf(nil, "%03d", i), PartitionKey: aws.String(fmt.Sprint(i))}); err != nil {
				t.Fatal(err)
			}
		}
	}
	split := false
	put(0, 50)
	records, children, err := follow(t.Context(), c, arn, "shardId-000000000000", func(records []string) bool {
		if len(records) == 50 && !split {
			split = true
			proctest.Split(t, c, name, "shardId-000000000000", "170141183460469231731687303715884105728")
		}
		return false
	})
	must(t, err)
	if len(records) != 50 || !slices.IsSorted(records) || len(children) != 2 {
		t.Fatalf("%d records, %d children: %v", len(records), len(children), records)
	}
	put(50, 150)
	var all []string
	for _, child := range children {
		if !slices.Equal(child.ParentShards, []string{"shardId-000000000000"}) {
			t.Errorf("parents %v", child.ParentShards)
		}
		// The child is open and has no end, so count its records to know when to stop.
		want := 0
		for _, r := range history.MustReadAll(t, c, name) {
			if r.ShardID == *child.ShardId {
				want++
			}
		}
		records, _, err := follow(t.Context(), c, arn, *child.ShardId, func(records []string) bool { return len(records) >= want })
		must(t, err)
		all = append(all, records...)
	}
	slices.Sort(all)
	if len(all) != 100 || all[0] != "050" || all[99] != "149" || len(slices.Compact(all)) != 100 {
		t.Fatalf("%d records: %v", len(all), all)
	}
}

// TestSecondSubscription checks that a second subscription within five seconds is refused, and that
// a later subscription ends the first.
func TestSecondSubscription(t *testing.T) {
	n := start(t, "--ephemeral", "--transition-delay", "0s")
	c := client(n.endpoint, wholeStreams)
	proctest.CreateStream(t, c, "s", 1)
	arn := proctest.RegisterConsumer(t, c, "s", "c")
	const text = "Another active subscription exists for this consumer: 000000000000:s:shardId-000000000000:c"
	refused := func(s *kinesis.SubscribeToShardEventStream) {
		t.Helper()
		for range s.Events() {
		}
		var inUse *types.ResourceInUseException
		if err := s.Err(); !errors.As(err, &inUse) || inUse.ErrorMessage() != text {
			t.Fatalf("%v", err)
		}
	}
	began := time.Now()
	first := proctest.Subscribe(t, c, arn, types.ShardIteratorTypeLatest)
	<-first.Events()
	refused(proctest.Subscribe(t, c, arn, types.ShardIteratorTypeLatest))
	time.Sleep(time.Until(began.Add(5500 * time.Millisecond))) // waits out the five seconds
	second := proctest.Subscribe(t, c, arn, types.ShardIteratorTypeLatest)
	<-second.Events()
	refused(first)
	must(t, second.Close())
	_ = first.Close()
	if log := n.Output(); strings.Contains(log, "level=ERROR") {
		t.Error(log)
	}
}
