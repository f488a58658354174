package metadata

import (
	"slices"
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// sourceShard returns a shard with the hash keys of the quarters [from, to).
func sourceShard(number uint32, createdS int64, from, to int, parents ...uint32) *pb.SourceShard {
	quarters := stream.UniformRanges(4)
	keys := stream.HashRange{Start: quarters[from].Start, End: quarters[to-1].End}
	return &pb.SourceShard{Number: number, CreatedS: createdS, Range: NewHashRange(keys), Parents: parents}
}

func createMirror(shards ...*pb.SourceShard) *pb.Command {
	c := create("m", len(shards), "a")
	c.GetCreateStream().NewMirror = &pb.NewMirror{Mirror: &pb.Mirror{Id: "id", Tables: []string{"t", "u"}}, SourceCreatedMs: 5000, Shards: shards}
	return c
}

// mirrorWorld returns a cluster at second 100 with a mirror. The source created the shard 7 in the second 10, and the shard 9
// in the second createdS.
func mirrorWorld(t *testing.T, createdS int64) (*world, uint64) {
	w := newCluster(t, "a")
	w.now, w.jumps = 100_000, true
	id := w.must(createMirror(sourceShard(7, 10, 0, 2, 3), sourceShard(9, createdS, 2, 4, 4, 5))).StreamId
	w.createdAll(id)
	w.must(activate(id))
	return w, id
}

func repeat(id uint64, parent uint32, children ...*pb.SourceShard) *pb.Reshard {
	end := stream.EndSequence(parent, 10, 29).String()
	return &pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_MIRROR, Children: children, SourceEnds: map[uint32]string{parent: end}}
}

func splitOf7(id uint64) *pb.Reshard {
	return repeat(id, 7, sourceShard(12, 30, 0, 1, 7), sourceShard(13, 30, 1, 2, 7))
}

func promote(id uint64) *pb.Reshard {
	return &pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_PROMOTE}
}

func follow(c *pb.FollowSource) *pb.Command {
	return &pb.Command{Op: &pb.Command_FollowSource{FollowSource: c}}
}

func (w *world) view() *View { return new(View).Apply(Diff(nil, w.s)) }

func TestMirrorHasTheShardsOfItsSource_M2(t *testing.T) {
	w, id := mirrorWorld(t, 20)
	w.treeIs(id, "7<3 open; 9<4,5 open")
	w.must(w.placed(splitOf7(id), "a"))
	w.treeIs(id, "7<3 open; 9<4,5 open; 12<7 creating; 13<7 creating")
	w.createdAll(id)
	w.must(sealParents(id))
	w.sealAll(id)
	w.s = decode(t, encode(t, w.s))
	w.treeIs(id, "7<3 closed; 9<4,5 open; 12<7 open; 13<7 open")
	for number, second := range map[uint32]int64{7: 10, 9: 20, 12: 30, 13: 30} {
		if sh := w.s.Shard(id, number); !sh.Mirrored || CreatedSecond(sh) != second {
			t.Errorf("got %v, want a copy from the second %d", sh, second)
		}
	}
	s, parent := w.s.Stream(id), w.s.Shard(id, 7)
	if s.CreatedMs != 5000 || s.Mirror.CreatedMs != w.now || s.NextShardNumber != 14 || !MirrorRuns(s) || parent.SourceEnd != splitOf7(id).SourceEnds[7] {
		t.Errorf("got %v with %v", s, parent)
	}
	if v := w.view().Stream(id); !v.Shard(0).Forgotten || !v.Shard(10).Forgotten || v.Shard(14) != nil || v.OpenShards() != 3 {
		t.Errorf("the view has %v", v.Shards)
	}

	// The retention counts from the copy, and not from the source's times.
	w.jumps, w.now = false, w.now+dayMs-1000
	w.yields("WRONG_STATE", expire(id, 7))
	w.now += 2000
	w.yields("NONE", expire(id, 7))
}

func TestMirrorRefusesImpossibleShards(t *testing.T) {
	w := newCluster(t, "a")
	low := sourceShard(1, 10, 0, 2)
	for _, high := range []*pb.SourceShard{
		sourceShard(2, 10, 3, 4), sourceShard(2, 10, 1, 4), sourceShard(2, 10, 2, 3), // a gap, an overlap, an early end
		sourceShard(1, 10, 2, 4), sourceShard(1<<31, 10, 2, 4), sourceShard(2, 0, 2, 4), sourceShard(2, 10, 2, 4, 2),
	} {
		w.refuses(stream.Invalid, createMirror(low, high))
	}

	w, id := mirrorWorld(t, 20)
	noEnd, plain := splitOf7(id), w.active("plain", 1, "a")
	noEnd.SourceEnds = nil
	for _, c := range []*pb.Reshard{
		noEnd, splitOf7(plain), promote(plain),
		repeat(id, 7, sourceShard(12, 30, 0, 1, 7)),                              // a child is missing
		repeat(id, 7, sourceShard(8, 30, 0, 1, 7), sourceShard(13, 30, 1, 2, 7)), // the number 8 counts as expired
		repeat(id, 3, sourceShard(12, 30, 0, 2, 3)),
	} {
		w.refuses(stream.Invalid, w.placed(c, "a"))
	}
}

func TestOnlyItsSourceChangesAMirror(t *testing.T) {
	w, id := mirrorWorld(t, 20)
	update := func(c *pb.UpdateStream) *pb.Command {
		c.StreamId = id
		return &pb.Command{Op: &pb.Command_UpdateStream{UpdateStream: c}}
	}
	const onDemand = pb.StreamMode_STREAM_MODE_ON_DEMAND
	for _, c := range []*pb.Command{
		retention(id, 48, true), w.placed(merge(id, 7, 9), "a"), w.placed(count(id, 3), "a"),
		update(&pb.UpdateStream{Change: &pb.UpdateStream_SetMode{SetMode: &pb.SetMode{Mode: onDemand}}}),
		update(&pb.UpdateStream{Change: &pb.UpdateStream_MaxRecordKib{MaxRecordKib: 2048}}),
	} {
		w.refusesFor(stream.Invalid, pb.Refusal_REFUSAL_MIRROR, c)
	}
	w.must(tag(id, 50, "k"))
	w.must(update(&pb.UpdateStream{Change: &pb.UpdateStream_StartEncryption{StartEncryption: &pb.StartEncryption{KeyId: "k", Wrapped: []byte{1}}}}))

	for _, hours := range []uint32{72, 24} { // M7: the retention never falls
		w.must(follow(&pb.FollowSource{StreamId: id, Mode: onDemand, AutoDistribution: true, MaxRecordKib: 2048, RetentionHours: hours}))
		if s := w.s.Stream(id); s.Mode != onDemand || !s.AutoDistribution || s.MaxRecordKib != 2048 || s.RetentionHours != 72 {
			t.Errorf("got %v", s)
		}
	}
	w.refuses(stream.Invalid, follow(&pb.FollowSource{StreamId: id, MaxRecordKib: 1024}))
	w.resharded(splitOf7(id), "a") // although the stream is on demand

	w.must(follow(&pb.FollowSource{StreamId: id, Broken: "first"}))
	w.must(follow(&pb.FollowSource{StreamId: id, Broken: "second"}))
	if why := w.s.Stream(id).Mirror.Broken; why != "first" {
		t.Errorf("the reason is %q", why)
	}
	w.refuses(stream.WrongState, follow(&pb.FollowSource{StreamId: id, Mode: onDemand, MaxRecordKib: 1024}))
	w.refuses(stream.Invalid, w.placed(repeat(id, 9, sourceShard(14, 40, 2, 4, 9)), "a"))
}

func TestReleasedTableHasNoCopier_M5(t *testing.T) {
	w, id := mirrorWorld(t, 20)
	before := w.view()
	for range 2 {
		w.must(follow(&pb.FollowSource{StreamId: id, Release: "t"}))
	}
	v := w.view()
	if released := v.Stream(id).Mirror.Released; !slices.Equal(released, []string{"t"}) || v.CopierOf("id", "t") != nil || v.CopierOf("id", "u") == nil {
		t.Errorf("got %v", v.Stream(id).Mirror)
	}
	if before.CopierOf("id", "t") == nil || v.CopierOf("other", "u") != nil {
		t.Error("the release has changed an earlier state, or another mirror has the table")
	}
	if w.keep(id); w.view().CopierOf("id", "u") != nil {
		t.Error("a deleted mirror has the table")
	}
}

// isPromoted checks that the stream is ordinary, and that its open shards have higher numbers than any of the mirror's.
func (w *world) isPromoted(id uint64) {
	w.tb.Helper()
	v := w.view().Stream(id)
	if v.Mirror != nil || v.Status != pb.StreamStatus_STREAM_STATUS_ACTIVE || v.OpenShards() != 2 || !v.whole {
		w.tb.Fatalf("got %v with %s", v.Stream, w.tree(id))
	}
	for _, open := range v.Routes {
		first := stream.StartSequence(open.Shard.Number, CreatedSecond(open.Shard)).String()
		for _, old := range v.Shards {
			if old.Mirrored && first <= stream.EndSequence(old.Number, CreatedSecond(old), 1<<35).String() {
				w.tb.Errorf("%v does not begin after %v", open.Shard, old)
			}
		}
	}
	w.must(retention(id, 48, true))
	w.refuses(stream.NotFound, follow(&pb.FollowSource{StreamId: id, Broken: "late"}))
}

func TestPromotion_M6(t *testing.T) {
	for _, createdS := range []int64{20, 100, 90_000} { // the source's clock is far ahead in the last case
		w, id := mirrorWorld(t, createdS)
		w.must(w.placed(promote(id), "a"))
		if s := w.s.Stream(id); !s.Mirror.Promoting || MirrorRuns(s) {
			t.Errorf("got %v", s)
		}
		w.refusesWhile(pb.StreamStatus_STREAM_STATUS_UPDATING, w.placed(splitOf7(id), "a"))
		w.createdAll(id)
		w.must(sealParents(id))
		w.sealAll(id)
		if w.isPromoted(id); w.s.now() != w.now {
			t.Errorf("the source has moved the cluster's time to %d", w.s.now())
		}
	}
}

func TestSuccessorBreaksAMirror_I24(t *testing.T) {
	for name, begun := range map[string]func(uint64) *pb.Reshard{"at rest": nil, "in a reshard": splitOf7, "in a promotion": promote} {
		t.Run(name, func(t *testing.T) {
			w, id := mirrorWorld(t, 20)
			if begun != nil {
				w.must(w.placed(begun(id), "a"))
			}
			w.s = decode(t, encode(t, w.s.NewSuccessorState(SuccessorConfig{
				ClusterID: "next", NowMs: w.now, Founder: "a", Nodes: []string{"a"}, Restored: func(*pb.Shard) (string, uint64) { return "a", 5 },
			})))
			w.index = w.s.Index()
			if s := w.s.Stream(id); s.Mirror.Broken == "" || w.s.Shard(id, 7).SourceEnd != "" {
				t.Errorf("got %v with %v", s, w.s.Shard(id, 7))
			}
			w.must(register("a", "new disk"))
			w.createdAll(id)
			w.sealAll(id)
			if name != "in a promotion" {
				w.must(w.placed(promote(id), "a")) // it needs no more shards
			}
			w.isPromoted(id)
		})
	}
}

func TestLostRecordsBreakAMirror_M1(t *testing.T) {
	for name, lose := range map[string]func(w *world, id uint64){
		"in a log": func(w *world, id uint64) {
			w.must(acceptLoss(&pb.LostRange{Replica: w.refs(id, "a")[0], Start: 5, End: 9}))
		},
		"with a disk": func(w *world, id uint64) {
			w.must(fence("a", 1))
			w.must(rejoin("a", "another", 0))
			w.createdAll(id)
			sh := w.s.Shard(id, 7)
			w.must(recovery(sh, "a", ReplicaOn(sh, "a").Id, 2))
		},
		"in the archive": func(w *world, id uint64) {
			w.must(&pb.Command{Op: &pb.Command_JoinArchive{JoinArchive: &pb.JoinArchive{NodeId: "a", Incarnation: 1, ArchiveId: "x"}}})
			w.must(&pb.Command{Op: &pb.Command_ArchiveShards{ArchiveShards: &pb.ArchiveShards{
				NodeId: "a", Incarnation: 1, ArchiveId: "x", Changes: []*pb.ArchiveChange{{StreamId: id, Shard: 7, Epoch: w.s.Shard(id, 7).Epoch, To: 10}},
			}}})
			w.must(&pb.Command{Op: &pb.Command_GiveUpChunks{GiveUpChunks: &pb.GiveUpChunks{Ranges: []*pb.LostChunks{{StreamId: id, Shard: 7, End: 5}}}}})
		},
	} {
		w, id := mirrorWorld(t, 20)
		if lose(w, id); w.s.Stream(id).Mirror.Broken != "this cluster has lost records of shardId-000000000007" {
			t.Errorf("%s: got %v", name, w.s.Stream(id).Mirror)
		}
	}
}
