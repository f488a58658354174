package metadata

import (
	"slices"
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// shardOf returns a shard that covers the quarters from..to (0 to 3) of the
// hash space.
func shardOf(id uint64, number uint32, state pb.ShardState, from, to int) *pb.Shard {
	quarters := stream.UniformRanges(4)
	return &pb.Shard{
		StreamId: id, Number: number, State: state, Range: NewHashRange(stream.HashRange{Start: quarters[from].Start, End: quarters[to].End}),
		Leader: 1, Replicas: []*pb.Replica{{Id: 1, NodeId: "a"}},
	}
}

func TestViewApply(t *testing.T) {
	const open, sealing, closed = pb.ShardState_SHARD_STATE_OPEN, pb.ShardState_SHARD_STATE_SEALING, pb.ShardState_SHARD_STATE_CLOSED
	first := new(View).Apply([]*pb.MetadataEvent{
		{Index: 5, Reset_: true, More: true, Streams: []*pb.Stream{{Id: 1, Name: "kept"}, {Id: 2, Name: "again"}}},
		{Index: 5, Shards: []*pb.Shard{shardOf(1, 0, open, 0, 3), shardOf(2, 0, open, 0, 1), shardOf(2, 1, sealing, 2, 3)}},
	})
	if !slices.Equal(first.StreamNames(), []string{"again", "kept"}) || !first.StreamByName("kept").Settled(1) || first.StreamByName("again").Settled(1) {
		t.Errorf("%+v", first)
	}
	if r := first.Stream(2).Route(stream.MaxHashKey); r == nil || r.Index != 1 || !r.Sealing || r.Node != "a" {
		t.Errorf("%+v", r)
	}
	if first.Apply([]*pb.MetadataEvent{{Index: 5}}) != first {
		t.Error("a heartbeat makes a new view")
	}

	// One step deletes a stream and creates a new stream with the same name.
	second := first.Apply([]*pb.MetadataEvent{
		{Index: 6, More: true, Streams: []*pb.Stream{{Id: 3, Name: "again"}}},
		{Index: 6, Shards: []*pb.Shard{shardOf(3, 0, closed, 0, 3), shardOf(3, 1, open, 0, 1)}, RemovedStreams: []uint64{2}},
	})
	again := second.StreamByName("again")
	if again == nil || again.Id != 3 || second.Stream(2) != nil || !slices.Equal(second.StreamNames(), first.StreamNames()) || second.Stream(1) != first.Stream(1) {
		t.Errorf("%+v", second)
	}
	if again.Route(stream.HashKey{}).Shard.Number != 1 || again.Route(stream.MaxHashKey) != nil {
		t.Errorf("%+v", again.Routes)
	}
	if first.StreamByName("again").Id != 2 || len(first.Stream(2).Shards) != 2 {
		t.Error("the earlier view has changed")
	}
}
