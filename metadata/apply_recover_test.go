package metadata

import (
	"slices"
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func recovery(sh *pb.Shard, node string, replica, incarnation uint64) *pb.Command {
	return &pb.Command{Op: &pb.Command_RecoverShard{RecoverShard: &pb.RecoverShard{
		StreamId: sh.GetStreamId(), Shard: sh.GetNumber(), Version: sh.GetVersion(), ReplicaId: replica,
		NodeId: node, Incarnation: incarnation, By: "op", Reason: "two disks burnt", LostFrom: 90, LostTo: 100,
	}}}
}

// lostTwo returns a cluster and a stream whose shard has lost the disks of both
// in-sync replicas. A third replica, on c, survives but is not in sync.
func lostTwo(t *testing.T) (*world, uint64) {
	w := newCluster(t, "a", "b", "c")
	id := w.active("s", 1, "a", "b", "c")
	w.must(fence("c", 1))
	w.must(fence("b", 1))
	w.must(fence("a", 1))
	w.must(rejoin("a", "another", 0))
	w.must(rejoin("b", "another", 0))
	w.must(unfence("c", 1))
	w.looks(id, "[a?] [b?] [c] a! b!")
	return w, id
}

func TestRecoverShard(t *testing.T) {
	w, id := lostTwo(t)
	before := w.s.Shard(id, 0)
	old := on(before, "c").GetId()
	w.must(recovery(before, "c", old, 1))
	w.looks(id, "c* [a?] [b?]")
	sh := w.s.Shard(id, 0)
	if sh.GetEpoch() <= before.GetEpoch() || sh.GetMinInSync() != 2 || len(sh.GetInSync()) != 1 {
		t.Errorf("want a new epoch and an unchanged min-in-sync: %v", sh)
	}
	r := sh.GetRecoveries()[0]
	if r.GetBy() != "op" || r.GetReason() == "" || r.GetStart() != 90 || r.GetEnd() != 100 || r.GetReplicaId() != old || !r.GetBehindEnd() {
		t.Errorf("wrong recovery record: %v", r)
	}
	for _, was := range before.GetReplicas() {
		if is := ReplicaByID(sh, was.GetId()); was.GetId() != old && (is != nil || !slices.Contains(r.GetEnded(), was.GetId())) {
			t.Errorf("replica %v is still valid after the recovery", was)
		}
	}
	// A new replica catches up and joins the in-sync set.
	w.must(created("a", 2, w.refs(id, "a")...))
	sh = w.s.Shard(id, 0)
	w.yields("NONE", alter("c", 1, adding(inSync(sh, "c", "a"), sh, "a", 2)))
	w.looks(id, "c* a [b?]")
}

// TestRecoverShardFromADroppedReplica chooses a replica that the metadata no longer lists, because a
// dropped replica may hold the most records.
func TestRecoverShardFromADroppedReplica(t *testing.T) {
	w, id := lostTwo(t)
	sh := w.s.Shard(id, 0)
	w.must(recovery(sh, "c", on(sh, "a").GetId()-1, 1)) // any previously used id will do
	if sh = w.s.Shard(id, 0); sh.GetLeader() != sh.GetReplicas()[0].GetId() || sh.GetReplicas()[0].GetNodeId() != "c" {
		t.Error(sh)
	}
}

func TestRecoverShardSkipsFencedBrokers(t *testing.T) {
	w, id := lostTwo(t)
	w.must(fence("a", 2))
	sh := w.s.Shard(id, 0)
	w.must(recovery(sh, "c", on(sh, "c").GetId(), 1))
	w.looks(id, "c* [b?]") // the fenced broker a gets no replica
}

func TestRecoverShardCorruption(t *testing.T) {
	w := newCluster(t, "a")
	id := w.active("s", 1, "a")
	w.must(suspect("a", 1, w.refs(id, "a")...))
	sh := w.s.Shard(id, 0)
	c := recovery(sh, "a", on(sh, "a").GetId(), 1)
	c.GetRecoverShard().Damage = []*pb.LostRange{{Start: 3, End: 5, Reason: "rot"}}
	w.must(c)
	w.looks(id, "a*")
	if r := w.s.Shard(id, 0).GetRecoveries(); len(r) != 2 || r[1].GetStart() != 3 || r[1].GetEnd() != 5 || r[1].GetBehindEnd() {
		t.Error(r)
	}
}

func TestRecoverShardRefused(t *testing.T) {
	w, id := lostTwo(t)
	sh := w.s.Shard(id, 0)
	c := on(sh, "c").GetId()
	for name, change := range map[string]func(*pb.RecoverShard){
		"no shard":              func(r *pb.RecoverShard) { r.Shard = 7 },
		"another version":       func(r *pb.RecoverShard) { r.Version-- },
		"another incarnation":   func(r *pb.RecoverShard) { r.Incarnation++ },
		"no broker":             func(r *pb.RecoverShard) { r.NodeId, r.Incarnation = "x", 0 },
		"on another node":       func(r *pb.RecoverShard) { r.NodeId, r.Incarnation = "a", 2 },
		"unknown replica":       func(r *pb.RecoverShard) { r.ReplicaId = 1 << 40 },
		"lost replica":          func(r *pb.RecoverShard) { r.ReplicaId = sh.GetReplicas()[3].GetId() },
		"ends before it starts": func(r *pb.RecoverShard) { r.LostTo = 1 },
		"inverted damage range": func(r *pb.RecoverShard) { r.Damage = []*pb.LostRange{{Start: 2, End: 1}} },
	} {
		cmd := recovery(sh, "c", c, 1)
		change(cmd.GetRecoverShard())
		if res := w.do(cmd); res.GetError() == 0 {
			t.Errorf("%s: accepted", name)
		}
	}
	w.must(recovery(sh, "c", c, 1))
	now := w.s.Shard(id, 0)
	w.refuses(stream.WrongState, recovery(now, "c", c, 1)) // a shard with a leader
	w.must(fence("c", 1))
	now = w.s.Shard(id, 0)
	w.refuses(stream.WrongState, recovery(now, "c", c, 1)) // a broker that is down
}

func TestRebalanceIsNotedUntilItEnds(t *testing.T) {
	w := newCluster(t)
	w.must(w.atLevel("a", FeatureGaps))
	begin, end := &pb.Command{Op: &pb.Command_Rebalance{Rebalance: &pb.Rebalance{}}}, &pb.Command{Op: &pb.Command_Rebalance{Rebalance: &pb.Rebalance{End: true}}}
	w.must(end)
	w.must(begin)
	since := w.s.Cluster().GetRebalancingSinceMs()
	if since == 0 {
		t.Error("the rebalance did not start")
	}
	w.must(begin)
	w.must(&pb.Command{Op: &pb.Command_Rebalance{Rebalance: &pb.Rebalance{End: true, SinceMs: since}}})
	if w.s.Cluster().GetRebalancingSinceMs() == 0 {
		t.Error("the end of the first rebalance ends the second one")
	}
	w.must(end)
	if w.s.Cluster().GetRebalancingSinceMs() != 0 {
		t.Error("the rebalance did not end")
	}
}
