package cluster

import (
	"fmt"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/pack"
	"shardstream/test/harness/proctest"
)

// TestSubscriptionsTakeTurnsWithLittleMemory has more subscriptions than get a standing feed, and batches that exceed each
// kind of feed. All must get each record once, from the backlog and at the tip.
func TestSubscriptionsTakeTurnsWithLittleMemory(t *testing.T) {
	t.Parallel()
	const consumers, records = 16, 20
	c := newCluster(t, 1)
	c.addGateway().Env = []string{"GOMEMLIMIT=40MiB"}
	c.up(t).createStream(t, stream, 1)
	k := c.client()
	put := func(from, to int) {
		for i := from; i < to; i++ {
			data := pack.Noise([]int{10, 20_000, 100, 100_000, 600_000}[i%5])
			succeed(t, k.PutRecord, &kinesis.PutRecordInput{StreamName: new(stream), PartitionKey: new(fmt.Sprint(i)), Data: []byte(data)})
		}
	}
	put(0, records/2)
	var readers sync.WaitGroup
	defer readers.Wait()
	for i := range consumers {
		events := proctest.Subscribe(t, k, proctest.RegisterConsumer(t, k, stream, fmt.Sprint("app", i)), types.ShardIteratorTypeTrimHorizon)
		readers.Go(func() {
			defer events.Close()
			next := 0
			for event := range events.Events() {
				for _, r := range event.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent).Value.Records {
					if *r.PartitionKey != fmt.Sprint(next) {
						t.Errorf("got record %s, want %d", *r.PartitionKey, next)
						return
					}
					next++
				}
				if next == records {
					return
				}
			}
			t.Errorf("a subscription has ended after %d records: %v", next, events.Err())
		})
	}
	put(records/2, records)
}
