package controller

import (
	"slices"
	"testing"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func (w *planWorld) deleteAndKeep(id uint64, keep, delay time.Duration) {
	w.t.Helper()
	c := &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{
		StreamId: id, KeepMs: keep.Milliseconds(), TransitionAfterMs: w.nowMs + delay.Milliseconds(),
	}}}
	stampCommand(w.state, &w.loads, w.nowMs, c)
	w.apply(c)
}

func TestKeptStreamIsRepairedUntilItsPurge(t *testing.T) {
	w, id := settledStream(t, 1, "a", "b", "c", "d")
	w.deleteAndKeep(id, 12*time.Minute, time.Second)
	w.checkWaits(time.Second)
	w.nowMs += 1000
	if w.carryOut(w.urgentPlan()); w.state.StreamByName("s") != nil {
		t.Fatal("the urgent plan does not free the name")
	}

	dead := metadata.LeaderNode(w.state.Shard(id, 0))
	w.fence(dead)
	w.view.away[dead] = defaultReplaceAfter
	w.settle()
	if shard := w.state.Shard(id, 0); w.healthyReplicas(shard) != 3 {
		t.Errorf("the shard is not repaired: %v", shard)
	}

	w.checkWaits(12*time.Minute - time.Second)
	w.nowMs += (12*time.Minute - time.Second).Milliseconds()
	if w.settle(); w.state.Stream(id) != nil {
		t.Errorf("the stream still exists: %v", w.state.Stream(id))
	}
}

func TestNoKeptStreamIsPurgedEarly(t *testing.T) {
	w := newPlanWorld(t, "a")
	for range 103 {
		id := w.create("s", 1)
		w.settle()
		w.deleteAndKeep(id, time.Hour, 0)
		w.settle()
	}
	if all := w.state.Streams(); len(all) != 103 || !slices.ContainsFunc(all, metadata.IsSoftDeleted) {
		t.Errorf("the cluster has %d streams", len(all))
	}
}
