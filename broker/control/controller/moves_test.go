package controller

import (
	"testing"

	"shardstream/broker/membership/link"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// movingShard returns a world whose only shard is in the group a b c, and has new replicas in the group d e f.
// Those on the named brokers have caught up.
func movingShard(t *testing.T, caughtUp ...string) (w *planWorld, id uint64) {
	w, id = settledStream(t, 1, "a", "b", "c", "d", "e", "f")
	w.checkSets("[a b c]")
	for _, node := range []string{"d", "e", "f"} {
		w.apply(&pb.Command{Op: &pb.Command_AddReplicas{AddReplicas: &pb.AddReplicas{Places: []*pb.ReplicaPlace{
			{StreamId: id, Version: w.state.Shard(id, 0).Version, NodeId: node},
		}}}})
	}
	w.makeReplicas()
	for _, node := range caughtUp {
		w.expand(id, 0, metadata.ReplicaOn(w.state.Shard(id, 0), stream.NodeID(node)))
	}
	return w, id
}

func TestMoveDoesNotEndOnFullDisks(t *testing.T) {
	w, id := movingShard(t, "d", "e", "f")
	w.view.health["d"], w.view.health["e"] = link.Health{Full: true}, link.Health{Full: true}
	w.settle()
	if shard := w.state.Shard(id, 0); metadata.ReplicaOn(shard, "d") != nil || metadata.ReplicaOn(shard, "e") != nil || len(shard.Replicas) != 3 {
		t.Errorf("the shard is on %s", w.sets())
	}
}

// TestRebalanceKeepsACopyOnAFullDisk checks that the copy is not dropped, which would free the disk and start the move again.
func TestRebalanceKeepsACopyOnAFullDisk(t *testing.T) {
	w, _ := movingShard(t, "e", "f")
	w.apply(rebalance())
	w.view.health["d"] = link.Health{Full: true}
	w.step()
	w.checkSets("[a b c d e f]")
}

func TestDrainDoesNotWaitForAMove(t *testing.T) {
	w, _ := movingShard(t, "d", "e")
	w.drain("a")
	for range 3 {
		w.step()
	}
	w.checkEmpty("a")
}

func TestCrowdedDiskHoldsBackOnlyUnaskedMoves(t *testing.T) {
	w := newPlanWorld(t, "a", "b", "c", "d", "e", "f")
	w.scatter()
	w.view.health["a"] = link.Health{Crowded: true}
	if n := w.copies(w.calm); n != 0 {
		t.Errorf("%d copies beside a crowded disk", n)
	}
	w.apply(rebalance())
	w.settle()
	w.checkGrouped()
}
