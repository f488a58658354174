package controller

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"shardstream/broker/link"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/testkit"
)

func tagCommand(id uint64) *pb.Command {
	return &pb.Command{Op: &pb.Command_AddTags{AddTags: &pb.AddTags{StreamId: id, Tags: map[string]string{"a": "b"}, Limit: 50}}}
}

func TestRoutineChanges(t *testing.T) {
	w, id := settledStream(t, 3, "a", "b", "c")
	expect := func(want bool, what string, change func()) {
		t.Helper()
		old := w.state
		if change(); old == w.state || isRoutine(old, w.state, w.view) != want {
			t.Errorf("%s: routine should be %v", what, want)
		}
	}
	expect(true, "a tag", func() { w.apply(tagCommand(id)) })
	expect(true, "a noted frame", func() {
		w.apply(&pb.Command{Op: &pb.Command_NoteFrames{NoteFrames: &pb.NoteFrames{
			Notes: []*pb.FrameNote{{NodeId: "a", Incarnation: w.state.Broker("a").Incarnation, Frame: 7}},
		}}})
	})
	expect(true, "a new stream", func() { w.create("new", 3) })
	expect(true, "its replicas", w.makeReplicas)
	expect(true, "its activation", func() { w.carryOut(w.urgentPlan()) })
	expect(true, "its deletion", func() {
		w.apply(&pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "new", KeepMs: 60_000}}})
	})
	expect(true, "its removal", func() { w.carryOut(w.urgentPlan()) })

	w.view.health["a"] = link.Health{Full: true}
	expect(false, "a new leader on a full disk", func() { w.create("full", 3); w.makeReplicas(); w.carryOut(w.urgentPlan()) })
	delete(w.view.health, "a")
	expect(false, "a new leader of an old shard", func() {
		shard := w.state.Shard(id, 0)
		w.apply(moveCommand([]*pb.ReplicaChange{change(shard, shard.Replicas[1].Id)}))
	})
	expect(false, "a new broker", func() { w.register("d") })
	expect(false, "a rebalance", func() { w.apply(&pb.Command{Op: &pb.Command_Rebalance{Rebalance: &pb.Rebalance{}}}) })
}

// checkPressing fails unless a change gives the full plan new work, which does not wait.
func (w *planWorld) checkPressing(change func()) {
	w.t.Helper()
	w.view.balance = false
	w.checkNoCommands("before the change")
	old := w.state
	change()
	if commands := w.plan().commands; len(commands) == 0 || isRoutine(old, w.state, w.view) {
		w.t.Errorf("the change is routine, or needs no command; the plan has %d commands", len(commands))
	}
}

func TestShardThatFormsOnAStoppingBrokerIsNotRoutine(t *testing.T) {
	w := newPlanWorld(t, "a", "b", "c")
	w.create("s", 1)
	w.apply(stopCommand(w.state.Broker("c")))
	w.checkPressing(func() { w.makeReplicas(); w.carryOut(w.urgentPlan()) })
}

func TestDeletionThatMakesRoomForRepairsIsNotRoutine(t *testing.T) {
	w, _ := settledStream(t, addsPerNode, "a", "b")
	w.create("other", addsPerNode+1)
	w.settle()
	w.register("c")
	for w.step() > 0 { // c gets as many replicas as it may copy at once
	}
	w.checkPressing(func() {
		w.apply(&pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "s"}}})
		w.carryOut(w.urgentPlan())
	})
}

func TestFullPlanWaitsAfterRoutineChanges(t *testing.T) {
	const took = 10 * time.Millisecond
	planned, changed, now := metadata.NewState(), metadata.NewState(), time.Now()
	for _, c := range []struct {
		name       string
		next, want time.Duration
		pressing   bool
	}{
		{"a routine change", idle, routinePause * took, false},
		{"a routine change before a timer", time.Second, time.Second, false},
		{"another change", idle, planPause * took, true},
	} {
		var ctl controller
		ctl.endFull(now, planOutcome{state: planned, next: c.next, took: took})
		ctl.endUrgent(now, planOutcome{state: changed, next: idle, pressing: c.pressing})
		ctl.endUrgent(now, planOutcome{state: changed, next: idle})
		if got := ctl.full.dueAt(changed).Sub(now); got != c.want {
			t.Errorf("%s: the full plan is due after %v, not %v", c.name, got, c.want)
		}
	}
}

func TestLoadsFollowAnyOrderOfStates(t *testing.T) {
	w, _ := settledStream(t, 5, "a", "b", "c", "d")
	states := []*metadata.State{w.state}
	for _, step := range []func(){
		func() { w.create("other", 3) },
		func() { w.fence("b") },
		func() { w.nowMs += 2 * defaultReplaceAfter.Milliseconds(); w.view.away["b"] = 2 * defaultReplaceAfter },
		func() { w.apply(&pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "s"}}}) },
	} {
		step()
		w.settle()
		states = append(states, w.state)
	}
	for _, i := range []int{0, 1, 2, 3, 4, 1, 3, 0, 4} {
		got := w.loads.liveBrokers(states[i])
		for _, b := range got {
			for _, s := range states[i].Streams() {
				for _, shard := range states[i].Shards(s.Id) {
					if metadata.ReplicaOn(shard, b.Node) != nil {
						b.Replicas--
					}
				}
			}
			if b.Replicas != 0 {
				t.Errorf("state %d: the counts %v are wrong by %v", i, got, b)
			}
		}
	}
}

func TestPlacementCostsTheSameBesideManyStreams(t *testing.T) {
	cost := func(streams int) int64 {
		w := newPlanWorld(t, "a", "b", "c")
		for i := range streams {
			w.create(fmt.Sprint("s", i), 1)
		}
		placeShards(w.state, &w.loads, 1, nil)
		w.create("last", 1)
		return allocatedBytes(func() { placeShards(w.state, &w.loads, 1, nil) })
	}
	if small, large := cost(20), cost(2000); large > 2*small {
		t.Errorf("a placement allocates %d bytes beside 20 streams, and %d beside 2,000", small, large)
	}
}

func allocatedBytes(f func()) int64 { return int64(testkit.Allocated(f)) }
