package health_test

import (
	"strings"
	"testing"
	"time"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// withAvoidedReplica returns a cluster whose only shard is led by node-1, which avoids the slow node-3.
func withAvoidedReplica() (*health.View, *pb.NodeStatusResponse) {
	v := healthtest.ThreeNodes(1)
	shard := v.Meta.StreamByName("orders").Shards[0]
	shard.Leader = metadata.ReplicaOn(shard, "node-1").Id
	shard.InSync = []uint64{shard.Leader, metadata.ReplicaOn(shard, "node-2").Id}
	leader := v.Nodes["node-1"].Status
	leader.FeatureLevel = metadata.FeatureLevel
	leader.SlowVerdicts = &pb.SlowVerdicts{Brokers: []*pb.SlowBroker{{NodeId: "node-3"}}}
	leader.Replicas = []*pb.ReplicaStatus{{
		Followers: []*pb.FollowerStatus{{ReplicaId: metadata.ReplicaOn(shard, "node-3").Id, NodeId: "node-3", Attached: true}},
	}}
	return v, leader
}

func TestOnlyCaughtUpReplicasCountAsAvoided(t *testing.T) {
	type status = pb.NodeStatusResponse
	for name, c := range map[string]struct {
		change func(*status, *pb.FollowerStatus)
		want   bool
	}{
		"slow":           {func(*status, *pb.FollowerStatus) {}, true},
		"barred":         {func(s *status, f *pb.FollowerStatus) { s.SlowVerdicts, f.BarredMs = nil, 1 }, true},
		"about to join":  {func(s *status, _ *pb.FollowerStatus) { s.SlowVerdicts = nil }, false},
		"detached":       {func(_ *status, f *pb.FollowerStatus) { f.Attached = false }, false},
		"catching up":    {func(_ *status, f *pb.FollowerStatus) { f.CatchingUp = true }, false},
		"far behind":     {func(_ *status, f *pb.FollowerStatus) { f.RemainingBytes = 5 << 20 }, false},
		"falling behind": {func(s *status, _ *pb.FollowerStatus) { s.GrowingLags = []*pb.GrowingLag{{NodeId: "node-3"}} }, false},
	} {
		v, leader := withAvoidedReplica()
		c.change(leader, leader.Replicas[0].Followers[0])
		if left := health.ReturnLeft(v, "node-3"); (left == "") != c.want || health.IsAvoided(v, "node-3") != c.want {
			t.Errorf("%s: the return waits for %q", name, left)
		}
		if drain := health.Drain(v, "node-2"); (drain.UnderWay == 0) != c.want {
			t.Errorf("%s: the drain has %s", name, drain)
		}
	}
}

func TestReplicasOnFailingBrokersDoNotCountAsAvoided(t *testing.T) {
	for name, status := range map[string]*pb.NodeStatusResponse{
		"no response":  nil,
		"stalled disk": {DiskStalled: true},
		"full disk":    {DiskFull: true},
		"long syncs":   {FsyncNs: int64(time.Second)},
	} {
		v, _ := withAvoidedReplica()
		v.Nodes["node-3"].Status = status
		if health.IsAvoided(v, "node-3") {
			t.Errorf("%s: the replica counts as avoided", name)
		}
	}
}

func TestHandOverWaitsUntilAnAvoidedReplicaHasJoined(t *testing.T) {
	v, _ := withAvoidedReplica()
	if left := health.HandOverLeft(v, "node-2"); !strings.Contains(left, "in-sync set") {
		t.Errorf("the hand-over waits for %q", left)
	}
}
