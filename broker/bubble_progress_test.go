package broker

import (
	"testing"
	"testing/synctest"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// shardWithRecords creates a stream with one shard on a lone node, and returns a function that trims the shard.
func (c *bubbleCluster) shardWithRecords(records byte) (ref *pb.ShardRef, trimTo func(stream.Offset)) {
	c.ensureStream("s", 1)
	synctest.Wait() // the host has opened the shard
	b, ref := c.nodes[0].broker(), &pb.ShardRef{StreamId: c.state().StreamByName("s").Id}
	id := stream.ShardID{Stream: stream.StreamID(ref.StreamId)}
	for i := range records {
		r, err := b.Data().Append(c.t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{Shard: ref, Batch: newBubbleBatch(id, [16]byte{i + 1}, "v")}}})
		if must(c.t, err); r.Results[0].Error != 0 {
			c.t.Fatal(r)
		}
	}
	leader, err := b.host.Leader(id)
	must(c.t, err)
	return ref, leader.TrimTo
}

func TestBubbleLazyProgressHasTheStartOnlyForReadersBehind(t *testing.T) {
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		ref, trimTo := c.shardWithRecords(3)
		trimTo(2)
		for _, row := range []struct {
			lazy    bool
			offsets []uint64
			start   uint64
		}{{true, []uint64{3}, 0}, {true, []uint64{3, 1}, 2}, {true, nil, 2}, {false, []uint64{3}, 2}} {
			r, err := c.nodes[0].broker().Data().Progress(c.t.Context(), &pb.ProgressRequest{LazyStart: row.lazy, Shards: []*pb.ProgressQuery{{Shard: ref, Offsets: row.offsets}}})
			must(c.t, err)
			if p := r.Shards[0]; p.Start != row.start || p.HighWatermark != 3 || len(p.Readers) != len(row.offsets) {
				c.t.Errorf("%+v: got %v", row, p)
			}
		}
	})
}
