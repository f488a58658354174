package health

import (
	"fmt"
	"slices"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// obstacle returns what an operator must do before a shard can get all its replicas in sync. It returns "" if
// nothing is in the way. Only then may a finding say that the cluster repairs the shard. leader is the
// report of the shard's leader, or nil.
func (x *examiner) obstacle(shard *pb.Shard, leader *pb.ReplicaStatus) string {
	if live := len(x.live); live < int(shard.ReplicationFactor) {
		return fmt.Sprintf("start or add brokers: each shard needs %d, and only %d %s up", shard.ReplicationFactor, live, choose(live, "is", "are"))
	}
	if i := slices.IndexFunc(shard.Replicas, func(r *pb.Replica) bool { return x.v.Nodes[r.NodeId].isFull() }); i >= 0 {
		return "free disk space on broker " + shard.Replicas[i].NodeId + "; then its replicas catch up"
	}
	if down := x.downHolders(shard); len(down) > 0 {
		do := "start " + someOf(len(down), down)
		if x.lacksSpace {
			do += ", or make room for the replicas that wait for disk space"
		} else if shard.Leader != 0 && !slices.ContainsFunc(down, func(node string) bool { return x.v.Meta.Broker(node).GetMaintenance() }) {
			do += "; otherwise other brokers copy the missing replicas after --replace-after (default: 10 minutes)"
		}
		return do
	}
	switch {
	case x.noQuorum:
		return "start voters until the metadata has a quorum"
	case shard.Leader == 0:
		return "bring the shard online first"
	case x.v.Meta.HasHole(shard):
		return "other brokers can't copy a shard with records missing, until the gap has expired; split or merge it, so that new records get all their copies"
	case x.lacksSpace && len(shard.Replicas) < int(shard.ReplicationFactor):
		return "make room for the replicas that wait for disk space"
	case x.places(shard) < int(shard.ReplicationFactor):
		return "add a broker: the others are full, stalled or being drained"
	}
	for _, r := range shard.Replicas {
		if !x.live[r.NodeId] || x.v.Nodes[r.NodeId].Status.GetDiskStalled() {
			return "see the finding about broker " + r.NodeId
		}
	}
	for _, f := range leader.GetFollowers() {
		if f.Ahead > 0 {
			return "see the finding about broker " + f.NodeId
		}
		if !f.Attached {
			return fmt.Sprintf("if this lasts, read the log of broker %s, and check its link to the leader, broker %s", f.NodeId, metadata.LeaderNode(shard))
		}
	}
	for _, r := range shard.Replicas {
		switch {
		case slices.Contains(shard.InSync, r.Id):
		case x.growingLags[r.NodeId] != nil:
			return "fix or replace broker " + r.NodeId + ", whose lag grows; if another broker fails, puts stop until the missing records are copied"
		case x.avoided.Has(shard, r):
			return "see the finding about broker " + r.NodeId + "; its replicas have caught up, and rejoin whenever a restart, a move or a failure requires them"
		case x.slow[r.NodeId] != nil:
			return "see the finding about broker " + r.NodeId
		}
	}
	return ""
}

// places returns how many brokers have a sound replica of a shard, or can get one.
func (x *examiner) places(shard *pb.Shard) (n int) {
	for _, b := range x.v.Meta.Brokers {
		has := slices.ContainsFunc(shard.Replicas, func(r *pb.Replica) bool {
			return r.NodeId == b.NodeId && (r.State == pb.ReplicaState_REPLICA_STATE_CREATED || r.State == pb.ReplicaState_REPLICA_STATE_NEW)
		})
		status := x.v.Nodes[b.NodeId].Status
		canGetOne := x.live[b.NodeId] && !b.Draining && !status.GetDiskFull() && !status.GetDiskStalled()
		if has || canGetOne {
			n++
		}
	}
	return n
}

// replacement returns the remedy for a damaged replica on a node. damaged has the ids of all damaged replicas,
// which the metadata may not know yet.
func (x *examiner) replacement(node string, ref *pb.ReplicaRef, corrupt map[uint64]bool) string {
	var shard *pb.Shard
	if s := x.v.Meta.Stream(ref.GetStreamId()); s != nil {
		shard = s.Shard(ref.GetShard())
	}
	sound := metadata.CountReplicas(shard, func(sh *pb.Shard, r *pb.Replica) bool { return metadata.IsIntactMember(sh, r) && !corrupt[r.Id] })
	if sound <= int(shard.GetSpare()) || len(x.v.Meta.Brokers) == 1 {
		return "see shardstream cluster recover --broker " + x.v.Meta.Broker(node).GetGrpcAddress()
	}
	if do := x.obstacle(shard, nil); do != "" {
		return do
	}
	return "nothing: intact copies on other brokers replace them"
}
