package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/faults/chaos/network"
	"shardstream/test/harness/proctest"
)

// The link needs 8 s for one record of each shard, which is longer than an unresponsive leader or a request may take.
func TestSubscriptionsCatchUpOnAFullLink(t *testing.T) {
	t.Parallel()
	for name, size := range map[string]struct{ shards, bytes int }{
		"one large event":   {1, 1000 << 10},
		"many first events": {64, 15 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 1)
			gateway := c.addGateway("--request-timeout", "5s")
			links := c.UseLinks(t)
			c.up(t)
			k := proctest.Client(gateway.Endpoint(), c.HTTP)
			owner := proctest.Retrying(k)
			proctest.CreateStream(t, owner, stream, int32(size.shards))
			arn, all := proctest.RegisterConsumer(t, owner, stream, "app"), proctest.Shards(t, owner, stream)
			for _, shard := range all {
				data := make([]byte, size.bytes)
				rand.Read(data)
				succeed(t, owner.PutRecord, &kinesis.PutRecordInput{
					StreamName: new(stream), PartitionKey: new("k"), ExplicitHashKey: shard.HashKeyRange.StartingHashKey, Data: data,
				})
			}
			links.Set(links.Hosts[c.Brokers[0]], links.Hosts[gateway], network.Rule{Rate: size.shards * size.bytes / 8})
			var readers sync.WaitGroup
			for _, shard := range all {
				readers.Go(func() {
					if err := awaitFirstRecord(t.Context(), k, arn, *shard.ShardId); err != nil {
						t.Errorf("%s: %v", *shard.ShardId, err)
					}
				})
			}
			readers.Wait()
		})
	}
}

// awaitFirstRecord subscribes once to a shard that has a record. Each event before that record must report a lag.
func awaitFirstRecord(ctx context.Context, k *kinesis.Client, arn, shard string) error {
	out, err := k.SubscribeToShard(ctx, &kinesis.SubscribeToShardInput{
		ConsumerARN: &arn, ShardId: &shard, StartingPosition: &types.StartingPosition{Type: types.ShardIteratorTypeTrimHorizon},
	})
	if err != nil {
		return err
	}
	events := out.GetStream()
	defer events.Close()
	for e := range events.Events() {
		event := e.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent).Value
		if len(event.Records) > 0 {
			return nil
		}
		if *event.MillisBehindLatest == 0 {
			return fmt.Errorf("an event before the record has a MillisBehindLatest of 0")
		}
	}
	return fmt.Errorf("the subscription has ended without a record: %v", events.Err())
}
