package controller

import (
	"slices"
	"testing"

	"shardstream/broker/membership/link"
	pb "shardstream/proto/shardstream/v1"
)

func rebalance() *pb.Command {
	return &pb.Command{Op: &pb.Command_Rebalance{Rebalance: &pb.Rebalance{}}}
}

// checkEven checks that the nodes' counts of replicas and of leaderships differ by at
// most one, and that no other node has any.
func (w *planWorld) checkEven(nodes ...string) {
	w.t.Helper()
	replicas := map[string]int{}
	for _, shard := range w.shards() {
		for _, r := range shard.Replicas {
			replicas[r.NodeId]++
		}
	}
	for what, count := range map[string]map[string]int{"replicas": replicas, "leaders": w.leaders()} {
		var counts []int
		for _, n := range nodes {
			counts = append(counts, count[n])
			delete(count, n)
		}
		if slices.Max(counts)-slices.Min(counts) > 1 || len(count) > 0 {
			w.t.Errorf("%s of %v are %v, elsewhere %v", what, nodes, counts, count)
		}
	}
}

func TestRebalanceOntoNewBrokersAndBack(t *testing.T) {
	w, _ := settledStream(t, 17, "a", "b", "c")
	w.register("d", "e")
	w.view.eligible = map[string]bool{} // a rebalance does not wait until new brokers are eligible
	w.settle()
	if n := w.planned["AddReplicas"]; n != 0 {
		t.Fatalf("replicas move although nobody has asked for a rebalance: %v", w.planned)
	}
	w.apply(rebalance())
	w.settle()
	w.check()
	w.checkEven("a", "b", "c", "d", "e")
	if since := w.state.Cluster().RebalancingSinceMs; since != 0 {
		t.Error("the rebalance does not end")
	}

	w.drain("b")
	w.drain("e")
	w.settle()
	w.check()
	w.apply(rebalance())
	w.settle()
	w.checkEven("a", "c", "d")
	for _, n := range []string{"b", "e"} {
		w.apply(&pb.Command{Op: &pb.Command_RemoveBroker{RemoveBroker: &pb.RemoveBroker{NodeId: n}}})
	}
}

func TestRebalanceWaitsForARestoringBroker(t *testing.T) {
	w, _ := settledStream(t, 6, "a", "b", "c")
	w.view.health["b"] = link.Health{Stalled: true}
	w.settle()
	w.view.health["b"], w.view.eligible["b"] = link.Health{Restoring: true}, false
	w.apply(rebalance())
	w.settle()
	if leads, since := w.leaders()["b"], w.state.Cluster().RebalancingSinceMs; leads > 0 || since == 0 {
		t.Errorf("b leads %d shards; the rebalance has ended: %t", leads, since == 0)
	}
	delete(w.view.health, "b")
	w.settle()
	w.checkEven("a", "b", "c")
	if w.state.Cluster().RebalancingSinceMs != 0 {
		t.Error("the rebalance does not end")
	}
}

func TestRestoringBrokerIsTheLastSuccessor(t *testing.T) {
	w, _ := settledStream(t, 6, "a", "b", "c")
	clear(w.view.eligible)
	w.view.health["a"], w.view.health["b"] = link.Health{Stalled: true}, link.Health{Restoring: true}
	w.settle()
	if got := w.leaders(); got["b"] != 2 || got["c"] != 4 {
		t.Errorf("leaders: %v", got)
	}
	w.view.health["c"] = link.Health{Stalled: true}
	w.settle()
	if got := w.leaders(); got["b"] != 6 {
		t.Errorf("leaders without another successor: %v", got)
	}
}

// TestRebalanceMovesLeaders checks that a broker gives replicas away even if it leads all
// of its shards.
func TestRebalanceMovesLeaders(t *testing.T) {
	w, _ := settledStream(t, 8, "a")
	w.register("b", "c", "d")
	w.settle()
	w.check()
	w.apply(rebalance())
	w.settle()
	w.check()
	w.checkEven("a", "b", "c", "d")
}

// TestRebalanceIsNotEndedByThePreviousOne checks that the end of a rebalance does not end the next
// rebalance, which an operator has started after adding a broker.
func TestRebalanceIsNotEndedByThePreviousOne(t *testing.T) {
	w, _ := settledStream(t, 40, "a", "b", "c")
	w.apply(rebalance())
	end := w.plan()
	w.register("d")
	w.apply(rebalance())
	w.carryOut(end)
	w.settle()
	if w.on("d") == 0 {
		t.Error("the new broker gets no replicas")
	}
}

func TestRebalanceWaitsForCopies(t *testing.T) {
	w, _ := settledStream(t, 6, "a", "b", "c")
	w.register("d")
	w.apply(rebalance())
	if w.step() == 0 {
		t.Fatal("no replica moves")
	}
	if w.step() != 0 || w.state.Cluster().RebalancingSinceMs == 0 {
		t.Fatalf("the rebalance continues before the new replicas are in sync: %v", w.planned)
	}
	w.settle()
	w.checkEven("a", "b", "c", "d")
}

// TestRebalanceOutlastsARestart restarts an existing or a newly added broker during a rebalance.
func TestRebalanceOutlastsARestart(t *testing.T) {
	for _, node := range []string{"a", "d"} {
		w, _ := settledStream(t, 40, "a", "b", "c")
		w.register("d")
		w.apply(rebalance())
		w.step()
		w.fence(node)
		w.settle()
		w.register(node)
		w.settle()
		w.checkEven("a", "b", "c", "d")
	}
}

// TestRebalanceRelievesFullDisks adds a broker after disks have filled up. The replicas on
// the first full disk have left the in-sync sets, and can't catch up.
func TestRebalanceRelievesFullDisks(t *testing.T) {
	for _, full := range [][]string{{"a"}, {"a", "b", "c"}} {
		w, _ := settledStream(t, 40, "a", "b", "c")
		for _, node := range full {
			w.view.health[node] = link.Health{Full: true}
		}
		w.register("a") // removes node a from the in-sync sets
		w.register("d")
		w.apply(rebalance())
		w.settle()
		if w.on("a") > 30 || w.state.Cluster().RebalancingSinceMs != 0 {
			t.Errorf("%v are full: a has %d replicas, d %d; %v", full, w.on("a"), w.on("d"), w.state.Cluster())
		}
	}
}

// TestRebalanceEndsWhenItFillsADisk adds a broker whose disk is too small for its share. The broker
// must not drop its unfinished copies and restart them forever.
func TestRebalanceEndsWhenItFillsADisk(t *testing.T) {
	w, _ := settledStream(t, 40, "a", "b", "c")
	w.register("d")
	w.apply(rebalance())
	for range 20 {
		w.step()
		w.view.health["d"] = link.Health{Full: w.on("d") > 20}
		w.runBrokers()
	}
	if w.state.Cluster().RebalancingSinceMs != 0 || w.on("d") > 20 {
		t.Errorf("d has %d replicas after %v", w.on("d"), w.planned)
	}
}

func TestOperatorsMayPropose(t *testing.T) {
	for c, want := range map[*pb.Command]bool{
		{Op: &pb.Command_DrainBroker{}}:   true,
		{Op: &pb.Command_UndrainBroker{}}: true,
		{Op: &pb.Command_RemoveBroker{}}:  true,
		{Op: &pb.Command_Rebalance{}}:     true,
		{Op: &pb.Command_RecoverShard{}}:  true,
		{Op: &pb.Command_Reshard{}}:       true,
		{Op: &pb.Command_FenceBroker{}}:   false,
		{Op: &pb.Command_NoteDemand{}}:    false,
		{}:                                false,

		{Op: &pb.Command_EnterMaintenance{}}: true,
		{Op: &pb.Command_LeaveMaintenance{}}: true,

		// Only the controller scales on-demand streams.
		{Op: &pb.Command_Reshard{Reshard: &pb.Reshard{OnDemand: true}}}: false,
		// Only the controller knows when raft has no server of a broker.
		{Op: &pb.Command_RemoveBroker{RemoveBroker: &pb.RemoveBroker{Forget: true}}}: false,
	} {
		if ForCallers(c) != want {
			t.Errorf("ForCallers(%v) returns %v", c, !want)
		}
	}
}
