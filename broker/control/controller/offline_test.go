package controller

import (
	"slices"
	"testing"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// restoredOnB returns a restored cluster whose broker b has not started, and the id of a stream
// whose shard 0 is only on b.
func restoredOnB(t *testing.T) (*planWorld, uint64) {
	nodes := []string{"a", "b", "c"}
	w, id := settledStream(t, 1, nodes...)
	w.state = w.state.NewSuccessorState(metadata.SuccessorConfig{
		ClusterID: "next", NowMs: w.nowMs, FeatureLevel: metadata.FeatureLevel, Founder: "a", Nodes: nodes,
		Restored: func(*pb.Shard) (string, uint64) { return "b", 50 },
	})
	w.register("a", "c")
	w.settle()
	return w, id
}

// recoverEmpty checks that an offline shard has an empty replica on a live broker, and that only an
// operator makes it the leader. It then does what that operator does.
func (w *planWorld) recoverEmpty(id uint64) {
	w.t.Helper()
	shard := w.state.Shard(id, 0)
	i := slices.IndexFunc(shard.Replicas, func(r *pb.Replica) bool {
		return r.State == pb.ReplicaState_REPLICA_STATE_CREATED && w.state.Broker(r.NodeId).State == pb.BrokerState_BROKER_STATE_LIVE
	})
	if i < 0 {
		w.t.Fatalf("an operator has no copy to continue with: %v", shard)
	}
	empty := shard.Replicas[i]
	if shard.Leader != 0 || inSync(shard, empty) {
		w.t.Fatalf("records were given up without an operator: %v", shard)
	}
	w.apply(&pb.Command{Op: &pb.Command_RecoverShard{RecoverShard: &pb.RecoverShard{
		StreamId: id, Version: shard.Version, ReplicaId: empty.Id, NodeId: empty.NodeId, Incarnation: w.state.Broker(empty.NodeId).Incarnation,
	}}})
	w.settle()
	w.checkReplicated(id)
}

func (w *planWorld) checkReplicated(id uint64) {
	w.t.Helper()
	if shard := w.state.Shard(id, 0); shard.Leader == 0 || w.healthyReplicas(shard) != min(3, newPlanner(w.state, w.view).live) {
		w.t.Fatalf("the shard lacks replicas: %v", shard)
	}
}

// A broker leads its share of a restore from its registration until it reports the share as missing.
// The controller may or may not plan in between.
func TestMissingShareCanBeRecovered(t *testing.T) {
	for name, between := range map[string]func(*planWorld){
		"the plan comes first":   func(w *planWorld) { w.step() },
		"the report comes first": func(*planWorld) {},
	} {
		t.Run(name, func(t *testing.T) {
			w, id := restoredOnB(t)
			w.register("b")
			between(w)
			w.corrupt(w.state.Shard(id, 0), "b")
			w.settle()
			w.recoverEmpty(id)
		})
	}
}

func TestShardOfGivenUpBrokersCanBeRecovered(t *testing.T) {
	for name, lose := range map[string]func(*testing.T) (*planWorld, uint64){
		"a restored broker never starts": restoredOnB,
		"all brokers of a shard die": func(t *testing.T) (*planWorld, uint64) {
			w, id := settledStream(t, 1, "a", "b", "c")
			w.register("d", "e", "f", "g")
			w.settle()
			w.fence("a", "b", "c")
			return w, id
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, id := lose(t)
			w.checkWaits(min(idle, defaultReplaceAfter))
			w.nowMs += 2 * defaultReplaceAfter.Milliseconds()
			w.settle()
			w.recoverEmpty(id)
		})
	}
}

func TestEmptyReplicaYieldsToAReturningBroker_I2(t *testing.T) {
	w, id := restoredOnB(t)
	restored := w.state.Shard(id, 0).Replicas[0].Id
	w.nowMs += 2 * defaultReplaceAfter.Milliseconds()
	w.settle()
	w.register("b")
	if shard := w.state.Shard(id, 0); len(shard.Replicas) != 2 || shard.Leader != restored {
		t.Fatalf("want the restored copy as the leader, and one empty replica: %v", shard)
	}
	w.settle()
	w.checkReplicated(id)
}
