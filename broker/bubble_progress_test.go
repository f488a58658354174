package broker

import (
	"strings"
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

func TestBubbleSpansCountUnpackedBytesByDefault(t *testing.T) {
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		ref, _ := c.shardWithRecords(0)
		data, id := c.nodes[0].broker().Data(), stream.ShardID{Stream: stream.StreamID(ref.StreamId)}
		for i := range byte(5) {
			b := stream.Batch(newBubbleBatch(id, [16]byte{i + 1}, strings.Repeat("0", 10_000))).Compress(nil, stream.S2)
			_, err := data.Append(c.t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{Shard: ref, Batch: b}}})
			must(c.t, err)
		}
		for stored, want := range map[bool]uint64{false: 2, true: 5} {
			q := &pb.ProgressQuery{Shard: ref, Offsets: []uint64{0}, SpanBytes: 20_000, Stored: stored}
			r, err := data.Progress(c.t.Context(), &pb.ProgressRequest{Shards: []*pb.ProgressQuery{q}})
			if must(c.t, err); r.Shards[0].Readers[0].SpanEnd != want {
				c.t.Errorf("%v: got %v, want a span of %d records", q, r, want)
			}
		}
	})
}
