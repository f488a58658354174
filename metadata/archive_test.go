package metadata

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func TestArchivedOffsetsJoin_T1(t *testing.T) {
	w := newWorld(t, "a", "b")
	id := w.active("s", 1, "a", "b")
	join := func(node, archive string) *pb.Command {
		return &pb.Command{Op: &pb.Command_JoinArchive{JoinArchive: &pb.JoinArchive{NodeId: node, Incarnation: w.s.Broker(node).Incarnation, ArchiveId: archive}}}
	}
	w.must(join("a", "wrong"))
	w.refuses(stream.Stale, join("b", "x")) // a has access to its archive
	w.must(join("a", ""))
	w.must(join("b", "x"))
	w.must(join("a", "x"))
	epoch := w.s.Shard(id, 0).Epoch
	for _, c := range []struct {
		node            string
		epoch           uint32
		start, from, to uint64
		want            stream.Kind
		end             uint64
	}{
		{"a", epoch, 5, 5, 10, 0, 10},
		{"a", epoch, 5, 11, 20, stream.Gap, 10},
		{"a", epoch - 1, 5, 10, 20, stream.Stale, 10},
		{"b", epoch, 5, 10, 20, stream.Stale, 10},
		{"a", epoch, 8, 10, 20, 0, 20},
		{"a", epoch, 5, 5, 10, 0, 20}, // a late repeat
	} {
		res := w.must(&pb.Command{Op: &pb.Command_ArchiveShards{ArchiveShards: &pb.ArchiveShards{
			NodeId: c.node, Incarnation: w.s.Broker(c.node).Incarnation, ArchiveId: "x",
			Changes: []*pb.ArchiveChange{{StreamId: id, Epoch: c.epoch, Start: c.start, From: c.from, To: c.to}},
		}}})
		if got, end := stream.Kind(res.Items[0]), ArchivedEnd(w.s.Shard(id, 0)); got != c.want || end != c.end {
			t.Errorf("%+v: got %v and the end %d", c, got, end)
		}
	}
	if a := w.s.Shard(id, 0).Archive; a.Start != 8 || len(a.Spans) != 1 {
		t.Errorf("the archive is %v", a)
	}
	w.must(join("a", ""))
	w.refuses(stream.Stale, join("b", "y")) // the shard needs its archive
}

// TestChildrenStartAfterArchivedRecords_I21 seals a shard whose log is empty, as on a new replica or after
// a restore. Its archived records arrived while the clock was ahead.
func TestChildrenStartAfterArchivedRecords_I21(t *testing.T) {
	const lastMs = 9_000_000
	w := newCluster(t, "a")
	id := w.active("s", 1, "a")
	w.must(&pb.Command{Op: &pb.Command_JoinArchive{JoinArchive: &pb.JoinArchive{NodeId: "a", Incarnation: 1, ArchiveId: "x"}}})
	w.must(&pb.Command{Op: &pb.Command_ArchiveShards{ArchiveShards: &pb.ArchiveShards{
		NodeId: "a", Incarnation: 1, ArchiveId: "x",
		Changes: []*pb.ArchiveChange{{StreamId: id, Epoch: w.s.Shard(id, 0).GetEpoch(), To: 10, LastMs: lastMs}},
	}}})
	w.must(w.placed(count(id, 2), "a"))
	w.createdAll(id)
	w.must(sealParents(id))
	w.must(seals("a", 1, sealOf(w.s.Shard(id, 0), 10)))
	if closed, opened := w.s.Shard(id, 0).GetClosedMs(), w.s.Shard(id, 1).GetCreatedMs(); closed < lastMs || opened <= lastMs {
		t.Errorf("the parent closes at %d, and its child opens at %d, but a record arrived at %d", closed, opened, lastMs)
	}
}

// TestGivenUpChunks checks that a given-up range is no hole in a log, and that it does not hide the records
// of a restored archive.
func TestGivenUpChunks(t *testing.T) {
	w := newCluster(t, "a")
	id := w.active("s", 1, "a")
	w.must(&pb.Command{Op: &pb.Command_JoinArchive{JoinArchive: &pb.JoinArchive{NodeId: "a", Incarnation: 1, ArchiveId: "x"}}})
	w.must(&pb.Command{Op: &pb.Command_ArchiveShards{ArchiveShards: &pb.ArchiveShards{
		NodeId: "a", Incarnation: 1, ArchiveId: "x", Changes: []*pb.ArchiveChange{{StreamId: id, Epoch: w.s.Shard(id, 0).GetEpoch(), To: 10}},
	}}})
	giveUp := func(shard uint32, start, end uint64) *pb.Command {
		return &pb.Command{Op: &pb.Command_GiveUpChunks{GiveUpChunks: &pb.GiveUpChunks{Ranges: []*pb.LostChunks{{StreamId: id, Shard: shard, Start: start, End: end}}}}}
	}
	w.refuses(stream.Stale, giveUp(0, 5, 11))
	w.refuses(stream.Stale, giveUp(1, 2, 5))
	w.must(giveUp(0, 2, 5))
	w.must(giveUp(0, 2, 5))
	sh := w.s.Shard(id, 0)
	if given, until := IsLossAccepted(sh, 2); !given || until != 5 || len(sh.Recoveries) != 1 || Era(sh) != 0 || w.s.HasHole(sh) {
		t.Errorf("the shard is %v", sh)
	}
	for _, archive := range []*pb.ShardArchive{nil, sh.Archive} {
		restored := w.s.NewSuccessorState(SuccessorConfig{
			ClusterID: "next", NowMs: w.s.now(), Founder: "a", Nodes: []string{"a"}, Restored: func(*pb.Shard) (string, uint64) { return "a", 10 },
			Archived: map[stream.ShardID]*pb.ShardArchive{{Stream: stream.StreamID(id)}: archive},
		})
		sh := copyShard(restored.Shard(id, 0))
		sh.Leader = sh.InSync[0]
		if given, _ := IsLossAccepted(sh, 2); given || restored.HasHole(sh) != (archive == nil) {
			t.Errorf("the restored shard is %v", sh)
		}
	}
}
