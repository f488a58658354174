package broker

import (
	"context"
	"slices"
	"testing"
	"time"

	"shardstream/metadata"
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
			Batch: newBubbleBatch(stream.ShardID{Stream: stream.StreamID(s.StreamId), Number: s.Number}, [16]byte{request}, "a record"),
		})
	}
	response, err := n.broker().Data().Append(ctx, call)
	must(n.cluster.t, err)
	for _, r := range response.Results {
		kinds = append(kinds, stream.Kind(r.Error))
	}
	return kinds
}

// TestBubbleRepeatOnAFullDisk_I22 checks that a node that refuses new records still acknowledges
// repeats of stored records. Otherwise the client would put them again.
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

// TestBubbleAppendBesideAStalledShard kills two of five nodes, so that some shards can't commit.
// Their leader must still acknowledge the records for another shard in the same call.
func TestBubbleAppendBesideAStalledShard(t *testing.T) {
	inBubbleCluster(t, 5, func(c *bubbleCluster) {
		c.ensureStream("s", 10)
		c.awaitHealthy()
		for _, name := range []string{"n2", "n3"} {
			c.node(name).kill()
			c.await(name+" leads no shard", func() bool { return len(leads(c.state(), 1, name)) == 0 })
		}
		time.Sleep(time.Second)
		live := map[string]bool{"n1": true, "n4": true, "n5": true}
		var shards []*pb.Shard
		var want []stream.Kind
		for _, number := range leads(c.state(), 1, "n4") {
			s, kind := c.state().Shard(1, number), stream.Kind(0)
			if metadata.LiveInSync(s, live) < int(s.MinInSync) {
				kind = stream.Timeout
			}
			shards, want = append(shards, s), append(want, kind)
		}
		if slices.Min(want) == slices.Max(want) {
			t.Fatal("n4 must lead a stalled and a healthy shard")
		}
		if got := c.node("n4").appendTo(1, shards...); !slices.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
	})
}
