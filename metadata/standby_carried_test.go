package metadata

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

// replaceWith replaces a promoted stream with a mirror that has the standby mapping m of the function f.
func replaceWith(t *testing.T, edit func(*pb.NewMirror)) (w *world, old, mirror uint64) {
	w, old = mirrorWorld(t, 20)
	w.s.brokers[0].FeatureLevel = MinLevel
	w.must(follow(&pb.FollowSource{StreamId: old, Promote: true}))
	w.must(&pb.Command{Op: &pb.Command_FenceStream{FenceStream: &pb.FenceStream{Name: w.s.Stream(old).Name, Fenced: true}}})
	replace := createMirror(sourceShard(7, 10, 0, 4))
	n := replace.GetCreateStream().NewMirror
	n.Replaces, n.KeepMs = old, 3_600_000
	edit(n)
	mirror = w.mustKeepOldState(replace).StreamId
	w.createdAll(mirror)
	w.must(activate(mirror))
	w.must(createStandbys(mirror)[0])
	return w, old, mirror
}

func TestLateCarriedPositionDoesNotOverrideACounterpart(t *testing.T) {
	w, _, id := replaceWith(t, func(n *pb.NewMirror) { n.Mirror.Carried = map[string]*pb.CarriedPosition{"m": {}} })
	carried := follow(&pb.FollowSource{StreamId: id, Standbys: []*pb.StandbyPosition{
		{Id: "m", Offsets: map[uint32]uint64{7: 9}, Carried: &pb.CarriedPosition{}},
	}})
	for _, step := range []struct {
		command *pb.Command
		want    uint64
	}{{carried, 9}, {moveAll(id, map[uint32]uint64{7: 2}), 2}, {carried, 2}} {
		w.mustKeepOldState(step.command)
		if got := w.s.Stream(id).Mappings[0].Starts[7].GetOffset(); got != step.want {
			t.Errorf("after %v, the standby begins at %d, want %d", step.command, got, step.want)
		}
	}
}

func TestUndoUsesACounterpartsPositionUntilARewind(t *testing.T) {
	w, old, id := replaceWith(t, func(n *pb.NewMirror) {
		n.Positions = []*pb.StandbyPosition{{Id: CounterpartKey(KindMapping, "f"), Offsets: map[uint32]uint64{7: 5}}}
	})
	expect := func(when string, want uint64) {
		t.Helper()
		positions := UndoPositions(w.s.Stream(old), deliveriesOf(w.s.Stream(id), w.s.Stream))
		if got := positions["m"].GetShards()[7].GetOffset(); got != want {
			t.Errorf("%s, an undo resumes at %d, want %d", when, got, want)
		}
	}
	expect("before the standby has followed", 0)
	w.mustKeepOldState(moveAll(id, map[uint32]uint64{7: 3}))
	expect("while it follows", 5)
	w.mustKeepOldState(moveAll(id, map[uint32]uint64{7: 1}))
	expect("after a rewind", 0)
}
