package controller

import (
	"errors"
	"testing"
	"time"

	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func (w *planWorld) reshard(c *pb.Reshard) *pb.CommandResult {
	w.t.Helper()
	cmd := &pb.Command{Op: &pb.Command_Reshard{Reshard: c}}
	stampCommand(w.state, &w.loads, w.nowMs, cmd)
	return w.apply(cmd)
}

// seal does what the leaders of sealing shards do: they propose the final offsets.
func (w *planWorld) seal(id uint64) {
	w.t.Helper()
	for _, shard := range w.state.Shards(id) {
		if node := metadata.LeaderNode(shard); node != "" && shard.State == pb.ShardState_SHARD_STATE_SEALING && !shard.Sealed {
			w.apply(&pb.Command{Op: &pb.Command_SealShards{SealShards: &pb.SealShards{
				NodeId: node, Incarnation: w.state.Broker(node).Incarnation,
				Seals: []*pb.Seal{{StreamId: id, Shard: shard.Number, Epoch: shard.Epoch, Version: shard.Version, FinalOffset: 7}},
			}}})
		}
	}
}

func (w *planWorld) drain(node string) {
	w.t.Helper()
	w.apply(&pb.Command{Op: &pb.Command_DrainBroker{DrainBroker: &pb.DrainBroker{NodeId: node}}})
}

// on returns the number of replicas on a node.
func (w *planWorld) on(node string) (n int) {
	for _, shard := range w.shards() {
		for _, r := range shard.Replicas {
			if r.NodeId == node {
				n++
			}
		}
	}
	return n
}

func TestReshardIsSealedWhenDueAndChildrenCanLead(t *testing.T) {
	w, id := settledStream(t, 4, "a", "b", "c", "d")
	w.nowMs += 1000
	w.reshard(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_COUNT, TargetCount: 5, TransitionAfterMs: w.nowMs + 500})
	led := map[string]int{}
	for _, shard := range w.state.Shards(id)[4:] {
		if len(shard.Replicas) > 0 {
			led[shard.Replicas[0].NodeId]++
		}
	}
	if len(led) != 3 { // so few shards share one group
		t.Fatalf("the children are placed on %v", led)
	}
	w.checkWaits(500 * time.Millisecond)
	w.nowMs += 500
	w.checkNoCommands("before the replicas are created")
	w.runBrokers()
	clear(w.planned)
	if w.step(); w.planned["SealParents"] != 1 || len(w.planned) != 1 {
		t.Fatalf("planned %v", w.planned)
	}
	w.checkNoCommands("sealed again")
	w.seal(id)
	w.settle()
	if s := w.state.Stream(id); s.Status != pb.StreamStatus_STREAM_STATUS_ACTIVE || w.state.OpenShards() != 5 {
		t.Fatalf("%v, %d open", s, w.state.OpenShards())
	}
	w.checkNoCommands("the plans do not end")
}

// TestReshardWaitsForTheNextSecond checks that a shard is not split in the second of its creation. Its
// children need a later second, because their sequence numbers begin with their creation second.
func TestReshardWaitsForTheNextSecond(t *testing.T) {
	w := newPlanWorld(t, "a")
	w.nowMs += 300
	id := w.create("s", 1)
	w.settle()
	w.nowMs += 200
	w.reshard(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_COUNT, TargetCount: 2})
	w.runBrokers()
	w.checkWaits(500 * time.Millisecond)
	w.nowMs += 500
	w.settle()
	w.seal(id)
	w.settle()
	if got := w.state.Shard(id, 1).GetCreatedMs(); got != w.nowMs || w.state.Stream(id).Status != pb.StreamStatus_STREAM_STATUS_ACTIVE {
		t.Fatalf("a child was created at %d, not at %d", got, w.nowMs)
	}
}

// TestReshardContinuesWithoutADeadBroker fences a broker before it has created the
// replicas of the children.
func TestReshardContinuesWithoutADeadBroker(t *testing.T) {
	w, id := settledStream(t, 2, "a", "b", "c")
	w.nowMs += 1000
	w.reshard(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_MERGE, Shard: 0, AdjacentShard: 1})
	w.fence("a")
	w.settle()
	w.seal(id)
	w.settle()
	w.checkActive(id)
}

func TestClosedShardsExpire_I17(t *testing.T) {
	w, id := settledStream(t, 1, "a")
	w.nowMs += 2000
	w.reshard(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, SplitAtHi: 9})
	w.settle()
	w.seal(id)
	w.settle()
	day := (24 * time.Hour).Milliseconds()
	w.nowMs = w.state.Shard(id, 0).ClosedMs + day
	w.checkWaits(time.Millisecond)
	w.nowMs++
	w.settle()
	if shard := w.state.Shard(id, 0); shard.State != pb.ShardState_SHARD_STATE_EXPIRED || len(shard.Replicas) != 0 {
		t.Fatal(shard)
	}
	w.checkNoCommands("the plans do not end")
}

// TestDrain checks that a draining broker first loses its leaderships, all at once. Then it loses
// its replicas, a few at a time, each after its replacement is in sync.
func TestDrain(t *testing.T) {
	w, _ := settledStream(t, 100, "a", "b", "c", "d")
	w.reportLargeShards()
	led := w.leaders()["a"]
	if led == 0 {
		t.Fatal("nothing to drain")
	}
	w.drain("a")
	clear(w.planned)
	if w.step(); w.planned["MoveLeaders"] == 0 || w.leaders()["a"] != 0 {
		t.Fatalf("%v, and leads %d", w.planned, w.leaders()["a"])
	}
	for range 1000 {
		w.step()
		adding := map[string]int{}
		for _, shard := range w.shards() {
			if n := len(shard.InSync); n < 3 {
				t.Fatalf("%d copies in sync: %v", n, shard)
			}
			for _, r := range shard.Replicas {
				if !inSync(shard, r) {
					adding[r.NodeId]++
				}
			}
		}
		for node, n := range adding {
			if n > slotsPerNode/placement.LargeCopy || node == "a" {
				t.Fatalf("%s is given %d replicas at a time", node, n)
			}
		}
		if w.runBrokers(); w.on("a") == 0 {
			break
		}
	}
	w.settle()
	w.check()
	w.checkEmpty("a")
	w.apply(&pb.Command{Op: &pb.Command_RemoveBroker{RemoveBroker: &pb.RemoveBroker{NodeId: "a"}}})
	w.view.inRaft = map[string]bool{"a": true}
	w.nowMs += goneFor.Milliseconds()
	w.checkNoCommands("the metadata forgets the broker while raft has its server")
	w.view.inRaft = nil
	w.nowMs--
	w.checkWaits(time.Millisecond)
	w.nowMs++
	w.settle()
	if w.state.Broker("a") != nil {
		t.Fatal(w.state.Broker("a"))
	}
}

// TestNewDiskUnderARemovedName_I18 adds a broker with the name of a removed broker. A node that was
// down meanwhile remembers the previous disk, and must not mistake the new disk for an old copy.
func TestNewDiskUnderARemovedName_I18(t *testing.T) {
	w := newPlanWorld(t, "a", "b", "c", "d")
	register := func(disk string) *pb.Broker {
		w.apply(registerCommand("a", disk, metadata.FeatureLevel))
		return w.state.Broker("a")
	}
	register("disk-1")
	old := register("disk-1")
	w.drain("a")
	w.settle()
	w.apply(&pb.Command{Op: &pb.Command_RemoveBroker{RemoveBroker: &pb.RemoveBroker{NodeId: "a"}}})
	w.nowMs += (24 * time.Hour).Milliseconds()
	w.settle()
	renewed := register("disk-2")
	if old.Incarnation > renewed.Incarnation {
		t.Errorf("the new disk has incarnation %d, which is older than %d", renewed.Incarnation, old.Incarnation)
	}
}

// TestDrainOfADeadBroker checks that other brokers copy the replicas of a dead broker at once if an
// operator drains that broker.
func TestDrainOfADeadBroker(t *testing.T) {
	w, _ := settledStream(t, 20, "a", "b", "c", "d")
	w.fence("a")
	w.settle()
	if w.on("a") == 0 {
		t.Fatal("replaced at once")
	}
	w.drain("a")
	w.settle()
	w.check()
	w.checkEmpty("a")
}

// TestDrainBesideADeadBroker drains one broker while another broker is down. The drain must not
// wait until the dead broker is given up, and each shard keeps at least two replicas in sync.
func TestDrainBesideADeadBroker(t *testing.T) {
	w, id := settledStream(t, 4, "a", "b", "c")
	w.fence("b")
	w.register("d", "e")
	w.drain("c")
	for range 100 {
		w.step()
		w.runBrokers()
		for _, shard := range w.state.Shards(id) {
			if len(shard.InSync) < 2 || w.on("c") == 0 && len(shard.InSync) < 3 {
				t.Fatalf("%d copies in sync: %v", len(shard.InSync), shard)
			}
		}
	}
	w.checkEmpty("c")
	w.settle()
	w.check()
}

// TestBrokerThatCantStayUpIsReplaced checks that other brokers copy the replicas of a broker whose
// process crashes soon after each start, although the broker is live now.
func TestBrokerThatCantStayUpIsReplaced(t *testing.T) {
	w, _ := settledStream(t, 20, "a", "b", "c", "d")
	w.fence("b")
	w.nowMs += time.Minute.Milliseconds()
	w.register("b")
	w.view.away["b"] = defaultReplaceAfter - time.Second
	w.settle()
	if p := w.plan(); w.on("b") == 0 || len(p.commands) != 0 || p.next != time.Second {
		t.Fatalf("before its time: %+v", p)
	}
	w.view.away["b"] = defaultReplaceAfter
	w.settle()
	w.check()
	w.checkEmpty("b")
}

func TestUndrainEndsTheMoves(t *testing.T) {
	w, _ := settledStream(t, 200, "a", "b", "c", "d")
	w.reportLargeShards()
	w.drain("a")
	for range 3 {
		w.step()
		w.runBrokers()
	}
	left := w.on("a")
	w.apply(&pb.Command{Op: &pb.Command_UndrainBroker{UndrainBroker: &pb.UndrainBroker{NodeId: "a"}}})
	w.settle()
	w.check()
	if left == 0 || w.on("a") == 0 || w.leaders()["a"] == 0 {
		t.Fatalf("it had %d, has %d and leads %d", left, w.on("a"), w.leaders()["a"])
	}
}

func TestRaftLeaderStampsReshards(t *testing.T) {
	w, id := settledStream(t, 2, "a", "b")
	c := &pb.Command{Op: &pb.Command_Reshard{Reshard: &pb.Reshard{
		StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, Shard: 0, SplitAtHi: 9, TransitionAfterMs: w.nowMs + time.Hour.Milliseconds(),
		Placement: []*pb.ReplicaNodes{{NodeIds: []string{"mallory"}}},
	}}}
	if !ForCallers(c) {
		t.Error("callers may not propose a reshard")
	}
	stampCommand(w.state, &w.loads, w.nowMs, c)
	r := c.GetReshard()
	if len(r.Placement) != 2 || len(r.Placement[0].NodeIds) != 2 || r.TransitionAfterMs != w.nowMs+maxTransitionDelay.Milliseconds() {
		t.Errorf("stamped %v", r)
	}
	r.Shard = 9
	stampCommand(w.state, &w.loads, w.nowMs, c)
	if _, result := metadata.NewState().Apply(1, c); len(r.Placement) != 0 || stream.Kind(result.Error) == 0 {
		t.Errorf("stamped %v", r)
	}
}

// TestReshardWaitsForParentsThatCantCommit checks that no parent is sealed while another parent
// can't commit, because min-in-sync keeps a dead broker in its in-sync set. Otherwise writes would
// wait for that broker.
func TestReshardWaitsForParentsThatCantCommit(t *testing.T) {
	w, id := settledStream(t, 5, "a", "b", "c", "d", "e")
	w.fence("a", "b")
	w.reshard(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_COUNT, TargetCount: 10})
	w.nowMs += 1000
	w.settle()
	for _, shard := range w.state.Shards(id) {
		if shard.State == pb.ShardState_SHARD_STATE_SEALING {
			t.Fatalf("writes wait for a dead broker: %v", shard)
		}
	}
	w.nowMs += defaultReplaceAfter.Milliseconds()
	w.settle()
	w.seal(id)
	w.checkActive(id)
}

// TestRefusedStreamIsNotPlaced checks that a refused CreateStream has no placement.
// Refused commands stay in raft's log for a while, so callers could otherwise fill the
// brokers' disks.
func TestRefusedStreamIsNotPlaced(t *testing.T) {
	w := newPlanWorld(t, "a", "b", "c")
	w.create("s", 1)
	for _, c := range []*pb.CreateStream{
		{Name: "s", ShardCount: 100_000},
		{Name: "above the quota", ShardCount: 1<<20 + 1},
	} {
		c.Placement = []*pb.ReplicaNodes{{NodeIds: []string{"mallory"}}}
		cmd := &pb.Command{Op: &pb.Command_CreateStream{CreateStream: c}}
		stampCommand(w.state, &w.loads, w.nowMs, cmd)
		if result := w.try(cmd); len(c.Placement) > 0 || result.Error == 0 || stream.Kind(result.Error) == stream.Stale {
			t.Errorf("%q is placed on %d shards, and the answer is %v", c.Name, len(c.Placement), result)
		}
	}
}

// TestRemovedDiskIsRefused checks that a removed broker can only return with another disk.
func TestRemovedDiskIsRefused(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		pass(time.Second)
		w.raft.apply(&pb.Command{Op: &pb.Command_DrainBroker{DrainBroker: &pb.DrainBroker{NodeId: "b"}}})
		w.raft.apply(&pb.Command{Op: &pb.Command_RemoveBroker{RemoveBroker: &pb.RemoveBroker{NodeId: "b"}}})
		n := w.nodes["b"]
		disk := n.meta.State().Broker("b").DiskId
		_, err := n.control.Propose(w.ctx, registerCommand("b", disk, metadata.FeatureLevel))
		if !errors.Is(err, stream.AlreadyExists) {
			t.Fatal(err)
		}
	})
}
