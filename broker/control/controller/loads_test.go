package controller

import (
	"fmt"
	"testing"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/testkit"
)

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
		return int64(testkit.Allocated(func() { placeShards(w.state, &w.loads, 1, nil) }))
	}
	if small, large := cost(20), cost(2000); large > 2*small {
		t.Errorf("a placement allocates %d bytes beside 20 streams, and %d beside 2,000", small, large)
	}
}
