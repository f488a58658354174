package metadata

import (
	"maps"
	"strings"
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func fenceStream(name string, fenced bool) *pb.Command {
	return &pb.Command{Op: &pb.Command_FenceStream{FenceStream: &pb.FenceStream{Name: name, Fenced: fenced}}}
}

func replaceWithMirror(id uint64, keepMs int64) *pb.Command {
	c := createMirror(sourceShard(7, 10, 0, 4))
	c.GetCreateStream().NewMirror.Replaces, c.GetCreateStream().NewMirror.KeepMs = id, keepMs
	return c
}

func TestPromotionKeepsShardsAndRenewsTheirSecond_M6(t *testing.T) {
	w, id := mirrorWorld(t, 500) // the source's clock is ahead
	w.must(follow(&pb.FollowSource{StreamId: id, Renewed: &pb.SourceShard{Number: 7, CreatedS: 50}}))
	w.must(follow(&pb.FollowSource{StreamId: id, Promote: true}))
	w.s = decode(t, encode(t, w.s))
	w.treeIs(id, "7<3 open; 9<4,5 open")
	for number, want := range map[uint32]int64{7: 101, 9: 501} {
		if sh := w.s.Shard(id, number); TakesCopies(sh) || SecondOfPuts(sh) != want || !MayBeCreatedAt(w.s.Stream(id), sh, want) {
			t.Errorf("got %v, want puts in the second %d", sh, want)
		}
	}
	// A late copier must not move the second.
	w.refuses(stream.NotFound, follow(&pb.FollowSource{StreamId: id, Renewed: &pb.SourceShard{Number: 7, CreatedS: 900}}))

	w.must(w.placed(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_MERGE, Shard: 7, AdjacentShard: 9}, "a"))
	w.createdAll(id)
	w.must(sealParents(id))
	w.sealAll(id)
	if child := w.s.Shard(id, 10); child.Mirrored || SecondOfPuts(child) <= 501 {
		t.Errorf("the child's numbers do not follow those of its parents: %v", child)
	}
}

func TestPromotionWaitsForAReshardOfTheSource_M4(t *testing.T) {
	w, id := mirrorWorld(t, 20)
	w.must(w.placed(splitOf7(id), "a"))
	w.refuses(stream.WrongState, follow(&pb.FollowSource{StreamId: id, Promote: true}))
}

func TestMirrorReplacesOnlyAFencedStream(t *testing.T) {
	for _, keepMs := range []int64{0, 1000} {
		w, old := mirrorWorld(t, 20)
		w.refuses(stream.Invalid, fenceStream("m", true))
		w.must(follow(&pb.FollowSource{StreamId: old, Promote: true}))
		tags := map[string]string{"team": "a"}
		w.must(&pb.Command{Op: &pb.Command_AddTags{AddTags: &pb.AddTags{StreamId: old, Tags: tags, Limit: 50}}})
		w.must(&pb.Command{Op: &pb.Command_SetPolicy{SetPolicy: &pb.SetPolicy{StreamId: old, Policy: "deny"}}})
		w.must(&pb.Command{Op: &pb.Command_RegisterConsumer{RegisterConsumer: &pb.RegisterConsumer{StreamId: old, Name: "c", Limit: 20}}})
		w.refuses(stream.Invalid, replaceWithMirror(old, keepMs))
		w.must(fenceStream("m", true))
		w.must(protect("m", true))
		w.refuses(stream.Invalid, replaceWithMirror(old, keepMs))
		w.must(protect("m", false))
		w.refuses(stream.NotFound, replaceWithMirror(old+1, keepMs))

		underAnotherFence := replaceWithMirror(old, keepMs)
		underAnotherFence.GetCreateStream().NewMirror.FencedMs = w.s.Stream(old).FencedMs - 1
		w.refuses(stream.Invalid, underAnotherFence)

		before := w.s
		id := w.must(replaceWithMirror(old, keepMs)).StreamId
		w.refuses(stream.NotFound, replaceWithMirror(old, keepMs))
		gateway := new(View).Apply(ClientDiff(nil, before)).Apply(ClientDiff(before, w.s))
		s := gateway.StreamByName("m")
		if s.Id != id || gateway.Stream(old) != nil || s.Mirror == nil || s.FencedMs != 0 {
			t.Fatalf("a gateway sees %v", s)
		}
		if !maps.Equal(s.Tags, tags) || s.Policy != "deny" || len(s.Consumers) != 1 {
			t.Errorf("the mirror has lost configuration: %v", s)
		}
		w.s = decode(t, encode(t, w.s))
		if replaced := w.s.Stream(old); !IsDeleted(replaced) || IsSoftDeleted(replaced) != (keepMs > 0) || w.s.StreamByName("m").Id != id {
			t.Errorf("the replaced stream is %v", replaced)
		}
	}
}

func TestOnlyABreakByTheSourceIsResumable(t *testing.T) {
	w, id := mirrorWorld(t, 20)
	resume := follow(&pb.FollowSource{StreamId: id, Update: &pb.MirrorUpdate{Resume: true}})
	bySource := follow(&pb.FollowSource{StreamId: id, Broken: "the listing went back", Resumable: true})
	w.must(bySource)
	w.must(resume)
	if !MirrorRuns(w.s.Stream(id)) {
		t.Errorf("got %v", w.s.Stream(id))
	}
	w.must(bySource)
	d := newDraft(w.s, w.s.index+1, &pb.Command{})
	d.noteLoss(w.s.Shard(id, 7))
	w.s = d.finish()
	w.refuses(stream.Invalid, resume)
}

func TestUnmarkedBreakIsResumableIfTheCopyIsIntact(t *testing.T) {
	for name, harm := range map[string]func(w *world, id uint64){
		"intact": nil,
		"lost records": func(w *world, id uint64) {
			w.must(acceptLoss(&pb.LostRange{Replica: w.refs(id, "a")[0], Start: 5, End: 9}))
		},
		"restored": func(w *world, _ uint64) {
			w.s = w.s.NewSuccessorState(SuccessorConfig{
				ClusterID: "next", Founder: "a", Nodes: []string{"a"}, FeatureLevel: FeatureMirrorTrims,
				Restored: func(*pb.Shard) (string, uint64) { return "a", 5 },
			})
			w.index = w.s.Index()
		},
		"recovered": func(w *world, _ uint64) {
			w.s = w.s.NewSuccessorState(SuccessorConfig{ClusterID: "next", Founder: "a", FeatureLevel: FeatureMirrorTrims})
			w.index = w.s.Index()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, id := mirrorWorld(t, 20)
			resume := follow(&pb.FollowSource{StreamId: id, Update: &pb.MirrorUpdate{Resume: true}})
			refusesWith := func(want string) {
				t.Helper()
				if res := w.refuses(stream.Invalid, resume); !strings.Contains(res.GetDetail(), want) {
					t.Errorf("got %v, want %q", res, want)
				}
			}
			w.must(follow(&pb.FollowSource{StreamId: id, Broken: "the source no longer has the last copied record"}))
			refusesWith(UntilUpgraded)
			upgrade := rejoin("a", "disk-a", 1)
			upgrade.GetRegisterBroker().Broker.FeatureLevel = FeatureMirrorTrims
			w.must(upgrade)
			if harm != nil {
				harm(w, id)
				refusesWith("this cluster")
				return
			}
			w.must(resume)
			if !MirrorRuns(w.s.Stream(id)) {
				t.Errorf("got %v", w.s.Stream(id))
			}
		})
	}
}

func TestReplacedStreamWaitsForItsOwnMirror_M10(t *testing.T) {
	w, old := mirrorWorld(t, 20)
	w.must(follow(&pb.FollowSource{StreamId: old, Promote: true}))
	upgrade := rejoin("a", "disk-a", 1)
	upgrade.GetRegisterBroker().Broker.FeatureLevel = FeatureUndoReplace
	w.must(upgrade)
	w.must(&pb.Command{Op: &pb.Command_SetMaxSize{SetMaxSize: &pb.SetMaxSize{StreamId: old, MaxBytes: MinMaxBytes}}})
	w.must(fenceStream("m", true))
	id := w.must(replaceWithMirror(old, MaxKeep.Milliseconds())).StreamId
	w.s = decode(t, encode(t, w.s))
	if got := SizeLimit(w.s.Stream(id)); got != MinMaxBytes {
		t.Errorf("the mirror has the size limit %d", got)
	}
	for _, mirror := range []string{"", "another", w.s.Stream(id).Mirror.Id} {
		if !IsSoftDeleted(w.s.Stream(old)) {
			t.Fatalf("the stream was purged before the report of mirror %q", mirror)
		}
		w.must(&pb.Command{Op: &pb.Command_PurgeStream{PurgeStream: &pb.PurgeStream{StreamId: old, IfDue: true, CaughtUpMirror: mirror}}})
	}
	if IsSoftDeleted(w.s.Stream(old)) {
		t.Error("the stream is still kept")
	}
}

func TestReplacedStreamWithAPolicyGetsAnotherNameOnlyAfterTheUpgrade(t *testing.T) {
	w, old := mirrorWorld(t, 20)
	upgradeTo := func(level uint32) {
		upgrade := rejoin("a", "disk-a", 1)
		upgrade.GetRegisterBroker().Broker.FeatureLevel = level
		w.must(upgrade)
	}
	upgradeTo(FeatureUndoReplace)
	w.must(follow(&pb.FollowSource{StreamId: old, Promote: true}))
	w.must(&pb.Command{Op: &pb.Command_SetPolicy{SetPolicy: &pb.SetPolicy{StreamId: old, Policy: "{}"}}})
	w.must(fenceStream("m", true))
	w.must(replaceWithMirror(old, MaxKeep.Milliseconds()))
	rename := &pb.Command{Op: &pb.Command_UndeleteStream{UndeleteStream: &pb.UndeleteStream{StreamId: old, Name: "other"}}}
	w.refuses(stream.Invalid, rename)
	upgradeTo(FeatureRenameReplaced)
	w.must(rename)
	if s := w.s.StreamByName("other"); s.GetId() != old || s.GetPolicy() != LockedPolicy {
		t.Errorf("got %v", s)
	}
}
