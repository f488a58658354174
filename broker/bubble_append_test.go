package broker

import (
	"context"
	"slices"
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// appendTo sends one record of a request to each of the shards in one call, and returns the
// kinds of the results.
func (n *bubbleNode) appendTo(request byte, shards ...*pb.Shard) (kinds []stream.Kind) {
	n.cluster.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), bubbleCall)
	defer cancel()
	call := &pb.AppendRequest{}
	for _, s := range shards {
		call.Batches = append(call.Batches, &pb.ShardBatch{
			Shard: &pb.ShardRef{StreamId: s.StreamId, Shard: s.Number},
			Batch: newBubbleBatch(stream.ShardID{Stream: stream.StreamID(s.StreamId), Number: s.Number}, id16(request), "a record"),
		})
	}
	response, err := n.broker().Data().Append(ctx, call)
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	for _, r := range response.Results {
		kinds = append(kinds, stream.Kind(r.Error))
	}
	return kinds
}

// TestBubbleRepeatOnAFullDisk_I22 checks that a node that refuses new records still
// acknowledges those that it has. Otherwise the client would put them again.
func TestBubbleRepeatOnAFullDisk_I22(t *testing.T) {
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		c.ensureStream("s", 2)
		n, shards := c.nodes[0], c.state().Shards(1)
		c.await("the record is stored", func() bool { return n.appendTo(1, shards[0])[0] == 0 })
		n.expectErrors()
		n.disk.SetCapacity(1)
		c.await("the disk is full", n.broker().records.DiskFull)
		if got := n.appendTo(1, shards...); !slices.Equal(got, []stream.Kind{0, stream.DiskFull}) {
			t.Errorf("a repeat and a new batch: %v", got)
		}
	})
}
