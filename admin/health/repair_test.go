package health_test

import (
	"slices"
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	pb "shardstream/proto/shardstream/v1"
)

// TestPromisesOfRepair changes a shard whose replica on node-3 is out of sync.
func TestPromisesOfRepair(t *testing.T) {
	type scene struct {
		*health.View
		shard    *pb.Shard
		follower *pb.FollowerStatus
	}
	markCorrupt := func(s scene, replicas ...*pb.Replica) {
		for _, r := range replicas {
			s.Nodes[r.NodeId].Status.Replicas = []*pb.ReplicaStatus{{Replica: &pb.ReplicaRef{StreamId: 1, ReplicaId: r.Id}, Damaged: true}}
		}
	}
	const under, corrupt = "fewer in-sync replicas", "failed their checksums"
	for name, c := range map[string]struct {
		change   func(scene)
		what, do string
	}{
		"catching up":  {func(scene) {}, under, "automatically"},
		"cut off":      {func(s scene) { s.follower.Attached = false }, under, "check its link"},
		"ahead":        {func(s scene) { s.follower.Ahead = 5 }, under, "finding about broker node-3"},
		"ahead, named": {func(s scene) { s.follower.Ahead = 5 }, "critical: broker node-3 has 5 records that the leader lacks", "keep its disk"},
		"stalled":      {func(s scene) { s.Nodes["node-3"].Status.DiskStalled = true }, under, "finding about broker node-3"},
		"no room":      {func(s scene) { s.shard.Replicas, s.Nodes["node-3"].Status.DiskFull = s.shard.Replicas[:2], true }, under, "add a broker"},
		"hole": {func(s scene) {
			s.shard.InSync, s.shard.Recoveries = s.shard.InSync[:1], []*pb.Recovery{{ReplicaId: 1, End: 5}}
		}, under, "can't copy"},
		"one damaged": {func(s scene) { markCorrupt(s, s.shard.Replicas[1]) }, corrupt, "intact copies"},
		"all damaged": {func(s scene) { markCorrupt(s, s.shard.Replicas[:2]...) }, corrupt, "cluster recover"},
		"alarm": {func(s scene) {
			s.Nodes["node-1"].Status.Alarms = []*pb.Alarm{{Suspect: "node-3", StreamId: 1}}
		}, "broker node-3 had an incomplete copy of orders/", "snapshot"},
	} {
		v := healthtest.ThreeNodes(1)
		s := scene{v, v.Meta.Stream(1).Shards[0], &pb.FollowerStatus{ReplicaId: 3, NodeId: "node-3", Attached: true}}
		s.shard.InSync = s.shard.InSync[:2]
		v.Nodes["node-1"].Status.Replicas = []*pb.ReplicaStatus{{
			Replica: &pb.ReplicaRef{StreamId: 1, ReplicaId: 1}, Role: pb.ReplicaRole_REPLICA_ROLE_LEADER, Followers: []*pb.FollowerStatus{s.follower},
		}}
		c.change(s)
		if got := health.Examine(v).Findings; !slices.ContainsFunc(got, func(f health.Finding) bool {
			return strings.Contains(string(f.Severity)+": "+f.What, c.what) && strings.Contains(f.Do, c.do)
		}) {
			t.Errorf("%s: no finding %q advises %q: %+v", name, c.what, c.do, got)
		}
	}
}
