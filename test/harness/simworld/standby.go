package simworld

import (
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// sourceSecond is when the source of a mirror created its first shards.
const sourceSecond = 900_000_000

func sourceShard(number uint32, r stream.HashRange, parents ...uint32) *pb.SourceShard {
	return &pb.SourceShard{Number: number, CreatedS: sourceSecond + int64(number), Range: metadata.NewHashRange(r), Parents: parents}
}

// BecomeMirror makes the world's stream an empty mirror with two shards. If the world has a stream, the mirror replaces it.
func (w *World[R]) BecomeMirror() {
	if w.ID != 0 {
		w.Must(&pb.Command{Op: &pb.Command_FenceStream{FenceStream: &pb.FenceStream{Name: "orders", Fenced: true}}})
	}
	halves := stream.UniformRanges(2)
	w.Logs = map[uint32]*Log[R]{}
	w.Create(&pb.CreateStream{ShardCount: 2, NewMirror: &pb.NewMirror{
		Mirror: &pb.Mirror{Id: time.Now().String()}, SourceCreatedMs: sourceSecond * 1000, Replaces: w.ID,
		Shards: []*pb.SourceShard{sourceShard(0, halves[0]), sourceShard(1, halves[1])},
	}})
}

// SplitMirror repeats the source's split of shard 0 into the shards 2 and 3.
func (w *World[R]) SplitMirror() {
	quarters := stream.UniformRanges(4)
	w.Must(&pb.Command{Op: &pb.Command_Reshard{Reshard: &pb.Reshard{
		StreamId: w.ID, Kind: pb.ReshardKind_RESHARD_KIND_MIRROR, Placement: Placement(2),
		Children:   []*pb.SourceShard{sourceShard(2, quarters[0], 0), sourceShard(3, quarters[1], 0)},
		SourceEnds: map[uint32]string{0: stream.EndSequence(0, sourceSecond, sourceSecond+1).String()},
	}}})
	w.SealParents()
	w.Seal(0)
}

// MoveStandby sets the starting offsets of a standby consumer.
func (w *World[R]) MoveStandby(id string, offsets map[uint32]uint64) {
	w.Must(&pb.Command{Op: &pb.Command_FollowSource{FollowSource: &pb.FollowSource{
		StreamId: w.ID, Standbys: []*pb.StandbyPosition{{Id: id, Offsets: offsets}},
	}}})
}

// PromoteMirror ends the mirror, and keeps its shards.
func (w *World[R]) PromoteMirror() {
	w.Must(&pb.Command{Op: &pb.Command_FollowSource{FollowSource: &pb.FollowSource{StreamId: w.ID, Promote: true}}})
}

// Fence fences the stream and stops its consumers, or removes that fence.
func (w *World[R]) Fence(fenced bool) {
	w.Must(&pb.Command{Op: &pb.Command_FenceStream{FenceStream: &pb.FenceStream{Name: "orders", Fenced: fenced, StopConsumers: fenced}}})
}
