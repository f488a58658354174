package controller

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"shardstream/broker/membership/link"
	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
)

// inBothModes runs a test with --acknowledge all and two.
func inBothModes(t *testing.T, nodes string, test func(*testing.T, *planWorld)) {
	for name, two := range map[string]bool{"all": false, "two": true} {
		t.Run(name+" "+nodes, func(t *testing.T) {
			w := newPlanWorld(t, strings.Fields(nodes)...)
			w.two = two
			test(t, w)
		})
	}
}

// sets returns the sets of brokers that hold shards.
func (w *planWorld) sets() string {
	seen := map[string]bool{}
	for _, shard := range w.shards() {
		seen[fmt.Sprint(metadata.GroupOf(shard))] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(seen)), " ")
}

func (w *planWorld) checkSets(want string) {
	w.t.Helper()
	if got := w.sets(); got != want {
		w.t.Fatalf("the shards are on %s, not on %s", got, want)
	}
}

func (w *planWorld) checkGrouped() {
	w.t.Helper()
	w.check()
	groups := metadata.Groups(w.state.Cluster())
	for _, shard := range w.shards() {
		if !metadata.InGroup(shard, groups) {
			w.t.Fatalf("the shards are on %s, and the groups are %v", w.sets(), groups)
		}
	}
}

// copies returns how many replicas are added while f runs.
func (w *planWorld) copies(f func()) int {
	before := w.state.Cluster().NextReplicaId
	f()
	return int(w.state.Cluster().NextReplicaId - before)
}

// calm lets the time pass after which shards move to groups, or a dead broker is given up.
func (w *planWorld) calm() {
	w.t.Helper()
	w.settle()
	w.nowMs += defaultReplaceAfter.Milliseconds()
	w.settle()
}

// scatter creates a stream that has a shard on every three brokers.
func (w *planWorld) scatter() uint64 {
	c := &pb.CreateStream{Name: "scattered"}
	brokers := w.state.Brokers()
	for i, x := range brokers {
		for j, y := range brokers[:i] {
			for _, z := range brokers[:j] {
				c.Placement = append(c.Placement, &pb.ReplicaNodes{NodeIds: []string{x.NodeId, y.NodeId, z.NodeId}})
				c.ShardCount++
			}
		}
	}
	id := w.apply(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: c}}).StreamId
	w.settle()
	return id
}

func TestEveryBrokerCarriesItsShare(t *testing.T) {
	for _, nodes := range []string{"a b c d", "a b c d e", "a b c d e f", "a b c d e f g", "a1 b1 c2 d2 e3 f3 g4 h4"} {
		w, _ := settledStream(t, 60, strings.Fields(nodes)...)
		w.checkGrouped()
		w.checkEven(strings.Fields(nodes)...)
	}
}

func TestNewShardsOfAGroupHaveOneOrder(t *testing.T) {
	w := newPlanWorld(t, "a", "b", "c")
	w.loads.spreadLeaders.Store(false)
	for _, shard := range w.state.Shards(w.create("s", 4)) {
		if shard.Replicas[0].NodeId != "a" || shard.Replicas[1].NodeId != "b" {
			t.Fatal(shard)
		}
	}
}

func TestChildrenOfASplitStayInTheGroup(t *testing.T) {
	w, id := settledStream(t, 4, "a", "b", "c", "d", "e", "f")
	c := &pb.Command{Op: &pb.Command_Reshard{Reshard: &pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, SplitAtHi: 1}}}
	stampCommand(w.state, &w.loads, w.nowMs, c)
	w.apply(c)
	w.checkSets("[a b c]")
}

func TestScatteredShardsMoveToGroupsFewAtATime(t *testing.T) {
	for _, nodes := range []string{"a b c d e", "a b c d e f g", "a1 b2 c3 d1 e2 f3 g1 h2 i3"} {
		inBothModes(t, nodes, func(t *testing.T, w *planWorld) {
			w.scatter()
			w.reportLargeShards()
			w.checkWaits(defaultReplaceAfter)
			w.nowMs += defaultReplaceAfter.Milliseconds()
			if n := w.copies(func() { w.step(); w.step(); w.step() }); n == 0 || n > regroupSlots/placement.LargeCopy*len(w.state.Brokers()) {
				t.Errorf("%d copies at once", n)
			}
			w.settle()
			w.checkGrouped()
			w.checkWaits(idle)
		})
	}
}

func TestShardsMoveToGroupsOnlyInAHealthyCluster(t *testing.T) {
	maintain := &pb.Command{Op: &pb.Command_EnterMaintenance{EnterMaintenance: &pb.EnterMaintenance{NodeId: "f"}}}
	for name, spoil := range map[string]func(w *planWorld){
		"a broker is down":     func(w *planWorld) { w.fence("f") },
		"a broker restarts":    func(w *planWorld) { w.register("f") },
		"a disk hangs":         func(w *planWorld) { w.view.health["f"] = link.Health{Stalled: true} },
		"there is maintenance": func(w *planWorld) { w.apply(maintain) },
	} {
		w := newPlanWorld(t, "a", "b", "c", "d", "e", "f")
		w.scatter()
		w.nowMs += defaultReplaceAfter.Milliseconds()
		spoil(w)
		if n := w.copies(w.settle); n > 0 {
			t.Errorf("%d replicas move although %s", n, name)
		}
	}
}

func TestFirstGroupsAreThoseInUse(t *testing.T) {
	w, _ := settledStream(t, 9, "b", "d", "f")
	if w.planned["SetGrouping"] > 0 {
		t.Error("three brokers store their group")
	}
	w.register("a", "c", "e")
	if n := w.copies(w.calm); n > 0 {
		t.Errorf("%d replicas move", n)
	}
	w.create("next", 8)
	w.checkSets("[a c e] [b d f]")
}

func TestClosedAndDeletedShardsStayWhereTheyAre(t *testing.T) {
	w := newPlanWorld(t, "a", "b", "c", "d", "e", "f")
	c := &pb.Command{Op: &pb.Command_Reshard{Reshard: &pb.Reshard{StreamId: w.scatter(), Kind: pb.ReshardKind_RESHARD_KIND_COUNT, TargetCount: 40}}}
	stampCommand(w.state, &w.loads, w.nowMs, c)
	w.apply(c)
	w.rest()
	if n := w.copies(w.calm); n > 0 {
		t.Errorf("%d replicas of closed shards move", n)
	}
	w = newPlanWorld(t, "a", "b", "c", "d", "e", "f")
	w.scatter()
	w.apply(&pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "scattered", KeepMs: 86_400_000}}})
	if n := w.copies(w.calm); n > 0 {
		t.Errorf("%d replicas of a deleted stream move", n)
	}
}

// TestLostBrokerDisturbsOnlyItsGroup replaces a broker late. Its zone shares the repair, and the new broker
// takes exactly its place.
func TestLostBrokerDisturbsOnlyItsGroup(t *testing.T) {
	inBothModes(t, "a1 b2 c3 d1 e2 f3 g1 h2 i3", func(t *testing.T, w *planWorld) {
		for i := range 15 {
			w.create(fmt.Sprint("s", i), 6)
		}
		w.settle()
		w.fence("a1")
		if n := w.copies(w.calm); n != 30 || w.on("d1") != 45 {
			t.Errorf("the repair copies %d replicas, and d1 has %d", n, w.on("d1"))
		}
		w.checkSets("[b2 c3 d1] [b2 c3 g1] [d1 e2 f3] [g1 h2 i3]")
		w.apply(&pb.Command{Op: &pb.Command_RemoveBroker{RemoveBroker: &pb.RemoveBroker{NodeId: "a1"}}})
		w.register("z1")
		if n := w.copies(w.calm); n != 30 {
			t.Errorf("the new broker causes %d copies", n)
		}
		w.checkSets("[b2 c3 z1] [d1 e2 f3] [g1 h2 i3]")
	})
}

func TestRepairEndsInGroups(t *testing.T) {
	inBothModes(t, "a b c d e f g h i", func(t *testing.T, w *planWorld) {
		for i := range 15 {
			w.create(fmt.Sprint("s", i), 6)
		}
		w.settle()
		w.fence("a")
		w.calm()
		w.checkSets("[b c g] [b c h] [b c i] [d e f] [g h i]")
	})
}

// TestSpareLeavesEvictionsToTheLeader checks that the controller repeats no command that can change nothing.
func TestSpareLeavesEvictionsToTheLeader(t *testing.T) {
	w := newPlanWorld(t, "a", "b", "c")
	w.two = true
	w.create("s", 1)
	w.settle()
	w.fence("c")
	w.checkNoCommands("while a fenced broker is in sync")
}

func TestShortAbsencesKeepTheGroups(t *testing.T) {
	inBothModes(t, "a b c d e f", func(t *testing.T, w *planWorld) {
		w.create("s", 20)
		w.settle()
		w.apply(&pb.Command{Op: &pb.Command_EnterMaintenance{EnterMaintenance: &pb.EnterMaintenance{NodeId: "a"}}})
		w.fence("a")
		w.calm()
		w.create("meanwhile", 40)
		w.settle()
		w.register("a")
		w.apply(&pb.Command{Op: &pb.Command_LeaveMaintenance{LeaveMaintenance: &pb.LeaveMaintenance{NodeId: "a"}}})
		w.calm()
		w.checkSets("[a b c] [d e f]")
		if w.planned["SetGrouping"] != 1 {
			t.Error(w.planned)
		}
	})
}

func TestDrainAndCorruptionEndInGroups(t *testing.T) {
	inBothModes(t, "a b c d e f g", func(t *testing.T, w *planWorld) {
		id := w.create("s", 42)
		w.settle()
		w.drain("g")
		w.settle()
		w.checkEmpty("g")
		w.apply(&pb.Command{Op: &pb.Command_RemoveBroker{RemoveBroker: &pb.RemoveBroker{NodeId: "g"}}})
		w.calm()
		for i, shard := range w.state.Shards(id) {
			w.corrupt(shard, shard.Replicas[i%3].NodeId)
		}
		w.settle()
		w.check()
		w.checkSets("[a b c] [d e f]")
		if spare := w.state.Shard(id, 0).Spare; spare == 1 != w.two {
			t.Errorf("the spare is %d", spare)
		}
	})
}

// TestFullDiskHaltsTheMovesToGroups has a broker whose disk is full as soon as it gets another replica.
func TestFullDiskHaltsTheMovesToGroups(t *testing.T) {
	w := newPlanWorld(t, "a", "b", "c", "d", "e", "f")
	w.scatter()
	w.nowMs += defaultReplaceAfter.Milliseconds()
	fits := w.on("a")
	for range 20 {
		w.step()
		w.view.health["a"] = link.Health{Full: w.on("a") > fits}
		w.runBrokers()
	}
	if w.planned["AddReplicas"] != 1 || w.state.Cluster().Grouping.HaltedBy != "a" || w.on("a") > fits {
		t.Fatalf("a has %d replicas after %v", w.on("a"), w.planned)
	}
	w.apply(rebalance())
	w.settle()
	w.checkGrouped()
	if by := w.state.Cluster().Grouping.HaltedBy; by != "" {
		t.Errorf("still halted by %s", by)
	}
}

// TestRestoredClusterEndsInGroups restores onto brokers whose zones are unknown until they register.
func TestRestoredClusterEndsInGroups(t *testing.T) {
	w, _ := settledStream(t, 20, "a", "b", "c", "d")
	nodes := []string{"u1", "v1", "w2", "x2", "y3", "z3"}
	w.state = w.state.NewSuccessorState(metadata.SuccessorConfig{
		ClusterID: "next", NowMs: w.nowMs, FeatureLevel: metadata.FeatureLevel, Founder: nodes[0], Nodes: nodes,
		Restored: func(shard *pb.Shard) (string, uint64) { return nodes[shard.Number%6], 1 },
	})
	w.register(nodes...)
	w.rest()
	w.calm()
	w.check()
	groups := metadata.Groups(w.state.Cluster())
	for _, shard := range w.shards() {
		if len(groups) != 2 || len(shard.Replicas) > 0 && !metadata.InGroup(shard, groups) {
			t.Fatalf("%v is in none of %v", shard, groups)
		}
	}
}

// TestRebalanceEvensOutGroups_Property changes the brokers of a cluster, which starts with one. settle
// checks that no replica is copied twice.
func TestRebalanceEvensOutGroups_Property(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		zones := rapid.IntRange(1, 4).Draw(rt, "zones")
		w := newPlanWorld(rapidTB{t, rt}, "a1")
		w.two = rapid.Bool().Draw(rt, "two")
		for i := range rapid.IntRange(3, 8).Draw(rt, "more brokers") {
			if i == 0 || rapid.Bool().Draw(rt, "a stream") {
				w.create(fmt.Sprint("s", i), rapid.IntRange(1, 10).Draw(rt, "shards"))
			}
			w.register(fmt.Sprintf("%c%d", 'b'+i, rapid.IntRange(1, zones).Draw(rt, "zone")))
			w.settle()
		}
		w.apply(rebalance())
		w.settle()
		w.checkGrouped()
		byZone := map[string][]int{}
		for _, b := range w.state.Brokers() {
			byZone[b.Zone] = append(byZone[b.Zone], w.on(b.NodeId))
		}
		for _, counts := range byZone {
			if slices.Max(counts)-slices.Min(counts) > min(len(byZone), 2) {
				rt.Fatalf("the zones have %v in %v", byZone, metadata.Groups(w.state.Cluster()))
			}
		}
		w.apply(rebalance())
		if n := w.copies(w.calm); n > 0 {
			rt.Fatalf("a second rebalance copies %d replicas", n)
		}
	})
}

func TestGroupsAddNoCostForEachShardToAPlan(t *testing.T) {
	cost := func(shards int) float64 {
		w, _ := settledStream(t, shards, "a", "b", "c", "d", "e")
		p := newPlanner(w.state, w.view)
		p.steady = w.shards()
		return testing.AllocsPerRun(3, func() { p.chooseGroups(); p.moveShards() })
	}
	if small, large := cost(40), cost(200); large > small {
		t.Errorf("%v allocations for 40 shards, and %v for 200", small, large)
	}
}
