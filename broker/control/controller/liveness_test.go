package controller

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"shardstream/broker/membership/link"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// try applies a command, which the metadata may refuse.
func (w *planWorld) try(c *pb.Command) *pb.CommandResult {
	c.TimeMs = w.nowMs
	var result *pb.CommandResult
	w.state, result = w.state.Apply(w.state.Index()+1, c)
	return result
}

// rest runs the controller and the brokers, and lets time pass, until the controller only
// waits for dead brokers.
func (w *planWorld) rest() {
	w.t.Helper()
	for range 100 {
		w.settle()
		for _, s := range w.state.Streams() {
			w.seal(s.Id)
		}
		p := w.plan()
		if len(p.commands) == 0 && p.next >= defaultReplaceAfter {
			return
		}
		w.nowMs += min(p.next, defaultReplaceAfter).Milliseconds()
	}
	w.t.Fatalf("the plans do not end: %v", w.plan().commands)
}

// emptyDisk registers a node again with an empty disk.
func (w *planWorld) emptyDisk(node string) {
	w.view.eligible[node] = true
	w.try(registerCommand(node, fmt.Sprint("disk of ", w.state.Index()), metadata.FeatureLevel))
}

func (w *planWorld) corrupt(shard *pb.Shard, node string) {
	for _, r := range shard.GetReplicas() {
		if r.NodeId == node {
			w.try(&pb.Command{Op: &pb.Command_MarkSuspect{MarkSuspect: &pb.MarkSuspect{
				NodeId: node, Incarnation: w.state.Broker(node).GetIncarnation(),
				Replicas: []*pb.ReplicaRef{{StreamId: shard.StreamId, Shard: shard.Number, ReplicaId: r.Id, Recoveries: new(uint64(len(shard.Recoveries)))}},
			}}})
		}
	}
}

// recover does what an operator does for offline shards: each shard continues with the first
// replica that the metadata accepts. Replicas with an odd id have a hole.
func (w *planWorld) recover() {
	for _, shard := range w.shards() {
		for _, r := range shard.Replicas {
			if w.state.Shard(shard.StreamId, shard.Number).Leader != 0 {
				break
			}
			w.try(&pb.Command{Op: &pb.Command_RecoverShard{RecoverShard: &pb.RecoverShard{
				StreamId: shard.StreamId, Shard: shard.Number, Version: shard.Version, ReplicaId: r.Id,
				NodeId: r.NodeId, Incarnation: w.state.Broker(r.NodeId).GetIncarnation(), By: "operator",
				Damage: []*pb.LostRange{{Start: 3, End: 3 + r.Id%2}},
			}}})
		}
	}
}

// TestRecoveredShardGetsReplicasOnNewBrokers recovers a shard that has only one replica
// left, and then adds brokers.
func TestRecoveredShardGetsReplicasOnNewBrokers(t *testing.T) {
	w, id := settledStream(t, 1, "a", "b")
	w.corrupt(w.state.Shard(id, 0), "a")
	w.fence("b") // b never returns
	w.recover()
	if shard := w.state.Shard(id, 0); metadata.LeaderNode(shard) != "a" || len(shard.Replicas) != 1 {
		t.Fatal(shard)
	}
	w.register("c", "d")
	w.settle()
	w.check()
}

// TestStreamFormsWithoutACorruptReplica damages a broker's journal while a stream is being
// created. The broker then reports its new replicas as damaged, although they are empty.
func TestStreamFormsWithoutACorruptReplica(t *testing.T) {
	w := newPlanWorld(t, "a", "b", "c")
	id := w.create("s", 1)
	shard := w.state.Shard(id, 0)
	w.apply(&pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: &pb.ReplicasCreated{
		NodeId: "a", Incarnation: 1, Replicas: []*pb.ReplicaRef{{StreamId: id, ReplicaId: metadata.ReplicaOn(shard, "a").Id}},
	}}})
	w.corrupt(shard, "a")
	w.settle()
	w.checkActive(id)
	w.check()
}

// TestRebalanceEndsWhileShardsAreOffline checks that a rebalance ignores shards whose
// only disk was lost. They stay offline until an operator recovers them.
func TestRebalanceEndsWhileShardsAreOffline(t *testing.T) {
	w := newPlanWorld(t, "a")
	w.create("lost", 3)
	w.settle()
	w.emptyDisk("a")
	w.register("b", "c", "d", "e")
	w.create("s", 20)
	w.apply(rebalance())
	w.settle()
	if w.state.Cluster().RebalancingSinceMs != 0 {
		t.Error("the rebalance does not end")
	}
}

// TestRepairContinuesWhileShardsAreOffline checks that new replicas of offline shards don't count
// as being copied. They can't catch up, so they would block their broker forever.
func TestRepairContinuesWhileShardsAreOffline(t *testing.T) {
	w := newPlanWorld(t, "a")
	w.create("lost", slotsPerNode+1)
	w.settle()
	w.emptyDisk("a")
	w.register("b", "c", "d")
	id := w.create("s", 8)
	w.settle()
	w.fence("d")
	w.nowMs += defaultReplaceAfter.Milliseconds()
	w.settle()
	for _, shard := range w.state.Shards(id) {
		if len(shard.InSync) != 3 || metadata.ReplicaOn(shard, "d") != nil {
			t.Fatalf("not repaired: %v", shard)
		}
	}
}

// withHoles creates a stream on the first nodes and damages all its replicas. It recovers each shard
// on node a, which leaves a hole. The cluster then grows to five nodes.
func withHoles(t *testing.T, shards int, first []string) (*planWorld, uint64) {
	w := newPlanWorld(t, first...)
	id := w.create("lost", shards)
	w.settle()
	for _, shard := range w.state.Shards(id) {
		for _, r := range shard.Replicas {
			w.corrupt(shard, r.NodeId)
		}
		w.apply(&pb.Command{Op: &pb.Command_RecoverShard{RecoverShard: &pb.RecoverShard{
			StreamId: id, Shard: shard.Number, Version: w.state.Shard(id, shard.Number).Version, ReplicaId: metadata.ReplicaOn(shard, "a").Id,
			NodeId: "a", Incarnation: w.state.Broker("a").Incarnation, By: "operator",
			LostFrom: 9, LostTo: 9, Damage: []*pb.LostRange{{Start: 3, End: 5}},
		}}})
	}
	w.register([]string{"a", "b", "c", "d", "e"}[len(first):]...)
	return w, id
}

// TestRepairContinuesBesideShardsWithHoles checks that shards with holes delay neither
// the repair of other shards, nor a rebalance, nor a rolling update. No broker can copy
// such a shard until the hole has expired.
func TestRepairContinuesBesideShardsWithHoles(t *testing.T) {
	for _, nodes := range [][]string{{"a"}, {"a", "b", "c"}} { // shards with one replica still take puts, others don't
		w, _ := withHoles(t, slotsPerNode+1, nodes)
		id := w.create("s", 8)
		w.settle()
		w.fence("d")
		w.nowMs += defaultReplaceAfter.Milliseconds()
		w.apply(rebalance())
		w.settle()
		for _, shard := range w.state.Shards(id) {
			if len(shard.InSync) != 3 || metadata.ReplicaOn(shard, "d") != nil {
				t.Fatalf("not repaired: %v", shard)
			}
		}
		if w.state.Cluster().RebalancingSinceMs != 0 {
			t.Error("the rebalance does not end")
		}
		if n := Behind(w.state, nil, "b"); n != 0 {
			t.Errorf("a rolling update waits for %d replicas", n)
		}
		w.nowMs += (24 * time.Hour).Milliseconds() + 1
		w.apply(&pb.Command{Op: &pb.Command_NoteFrames{NoteFrames: &pb.NoteFrames{}}}) // refreshes the metadata's time
		w.settle()
		w.check()
	}
}

// TestBrokerLeavesBesideShardsWithHoles checks that a broker can leave although it has
// replicas of shards with holes. Such replicas never get in sync, so the controller must
// drop them without a replacement.
func TestBrokerLeavesBesideShardsWithHoles(t *testing.T) {
	for _, nodes := range [][]string{{"a"}, {"a", "b", "c"}} {
		w, lost := withHoles(t, 4, nodes)
		w.settle()
		w.drain("b")
		w.settle()
		w.fence("c")
		w.nowMs += defaultReplaceAfter.Milliseconds()
		w.settle()
		if w.on("b") > 0 || w.on("c") > 0 || w.on("a") != 4 {
			t.Errorf("a has %d of 4 replicas, b %d and c %d: %v", w.on("a"), w.on("b"), w.on("c"), w.state.Shard(lost, 0))
		}
		w.register("f")
		w.drain("a") // a has the only usable replicas
		w.settle()
		if w.on("a") != 4 {
			t.Error("the only copy of a shard is dropped")
		}
	}
}

// rapidTB makes Fatal fail the rapid test case, so that rapid can shrink the case.
type rapidTB struct {
	testing.TB
	rt *rapid.T
}

func (r rapidTB) Fatalf(format string, args ...any) { r.rt.Fatalf(format, args...) }
func (r rapidTB) Fatal(args ...any)                 { r.rt.Fatal(args...) }

// TestPlansEnd_Property checks that the controller brings the cluster to rest after any
// events: every stream is ACTIVE, and every shard has enough replicas in sync.
func TestPlansEnd_Property(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		names := []string{"a1", "b2", "c3", "d1", "e2", "f3", "g1"}
		few := names[:rapid.IntRange(1, 7).Draw(rt, "nodes")]
		w := newPlanWorld(rapidTB{t, rt}, few...)
		w.two, w.incremental = rapid.Bool().Draw(rt, "two"), rapid.Bool().Draw(rt, "incremental")
		created := 1
		w.create("s1", 2)
		w.rest() // so that most events find an ACTIVE stream
		for range rapid.IntRange(1, 40).Draw(rt, "steps") {
			w.randomEvent(rt, rapid.SampledFrom(few).Draw(rt, "node"), &created)
		}
		w.settle()
		clear(w.view.health)
		clear(w.view.away)
		w.restAll(few) // before there are more brokers, to which a replica could move
		w.restAll(names)
		if w.state.Cluster().RebalancingSinceMs != 0 {
			rt.Fatal("the rebalance does not end")
		}
		holes := false
		for _, s := range w.state.Streams() {
			w.checkActive(s.Id)
			holes = holes || slices.ContainsFunc(w.state.Shards(s.Id), w.state.HasHole)
		}
		if holes {
			return // a broker that has the only replica of a shard can't leave
		}
		// One broker fails and does not return, and a second broker is drained.
		w.fence("a1")
		w.drain("b2")
		w.settle()
		w.checkEmpty("b2")
		w.nowMs += defaultReplaceAfter.Milliseconds()
		w.rest()
		w.check()
		w.checkEmpty("a1")
		w.checkEmpty("b2")
	})
}

// restAll brings all of these nodes back, and checks the cluster after the last plan.
func (w *planWorld) restAll(nodes []string) {
	w.t.Helper()
	for _, node := range nodes {
		if w.state.Broker(node).GetState() == pb.BrokerState_BROKER_STATE_GONE {
			w.apply(&pb.Command{Op: &pb.Command_RemoveBroker{RemoveBroker: &pb.RemoveBroker{NodeId: node, Forget: true}}})
		}
		w.register(node)
		w.apply(&pb.Command{Op: &pb.Command_UndrainBroker{UndrainBroker: &pb.UndrainBroker{NodeId: node}}})
	}
	w.rest()
	w.recover()
	w.rest()
	w.check()
}

// randomEvent draws and applies something that can happen to a cluster.
func (w *planWorld) randomEvent(rt *rapid.T, node string, created *int) {
	b := w.state.Broker(node)
	var s *pb.Stream
	var shard *pb.Shard
	if all := w.state.Streams(); len(all) > 0 {
		s = all[rapid.IntRange(0, 5).Draw(rt, "stream")%len(all)]
		shards := w.state.Shards(s.Id)
		shard = shards[rapid.IntRange(0, 11).Draw(rt, "shard")%len(shards)]
	}
	switch rapid.SampledFrom([]string{
		"register", "fence", "unfence", "stop", "emptied", "damage", "recover", "drain", "undrain", "remove", "sick", "full", "flaky", "well", "rebalance",
		"create", "create", "reshard", "reshard", "delete", "update", "make", "run brokers", "run brokers", "seal", "plan", "plan", "second", "wait", "settle",
	}).Draw(rt, "what") {
	case "register":
		if b.GetState() != pb.BrokerState_BROKER_STATE_GONE {
			delete(w.view.health, node)
			w.register(node)
		}
	case "fence":
		w.try(fenceCommand(decision{node, b.GetIncarnation(), "test"}))
	case "unfence":
		w.try(unfenceCommand(decision{node, b.GetIncarnation(), ""}))
	case "stop":
		w.view.health[node] = link.Health{Stopping: true}
	case "emptied":
		w.emptyDisk(node)
	case "damage":
		w.corrupt(shard, node)
		if rapid.Bool().Draw(rt, "and the new copy") {
			w.step()
			w.makeReplicas()
			w.corrupt(w.state.Shard(shard.GetStreamId(), shard.GetNumber()), node)
		}
	case "recover":
		w.recover()
	case "drain":
		w.try(&pb.Command{Op: &pb.Command_DrainBroker{DrainBroker: &pb.DrainBroker{NodeId: node}}})
	case "undrain":
		w.try(&pb.Command{Op: &pb.Command_UndrainBroker{UndrainBroker: &pb.UndrainBroker{NodeId: node}}})
	case "remove":
		w.try(&pb.Command{Op: &pb.Command_RemoveBroker{RemoveBroker: &pb.RemoveBroker{NodeId: node}}})
	case "sick":
		w.view.health[node] = link.Health{Stalled: true}
	case "full":
		w.view.health[node] = link.Health{Full: true}
	case "flaky":
		w.view.away[node] = defaultReplaceAfter
	case "well":
		delete(w.view.health, node)
		delete(w.view.away, node)
	case "rebalance":
		w.apply(rebalance())
	case "create":
		if *created < 3 {
			*created++
			w.try(w.creation(fmt.Sprint("s", *created), rapid.IntRange(1, 6).Draw(rt, "shards")))
		}
	case "reshard":
		c := &pb.Command{Op: &pb.Command_Reshard{Reshard: &pb.Reshard{
			StreamId: s.GetId(), Kind: pb.ReshardKind_RESHARD_KIND_COUNT, TargetCount: rapid.Uint32Range(1, 8).Draw(rt, "target"),
		}}}
		stampCommand(w.state, &w.loads, w.nowMs, c)
		w.try(c)
	case "delete":
		w.try(&pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{StreamId: s.GetId(), TransitionAfterMs: w.nowMs + 500}}})
	case "update":
		w.try(&pb.Command{Op: &pb.Command_SetRetention{SetRetention: &pb.SetRetention{
			StreamId: s.GetId(), Hours: s.GetRetentionHours() + 1, Increase: true, TransitionAfterMs: w.nowMs + 500,
		}}})
	case "make":
		w.makeReplicas()
	case "run brokers":
		w.runBrokers()
	case "seal":
		w.seal(s.GetId())
	case "plan":
		before := w.plan()
		if !slices.EqualFunc(before.commands, w.plan().commands, func(a, b *pb.Command) bool { return proto.Equal(a, b) }) {
			rt.Fatal("the same state gives two plans")
		}
		w.step()
	case "second":
		w.nowMs += 1000
	case "wait":
		w.nowMs += defaultReplaceAfter.Milliseconds()
	case "settle":
		w.settle()
	}
}
