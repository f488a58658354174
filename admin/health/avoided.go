package health

import (
	"slices"

	"shardstream/admin/avoided"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A replica on a slow broker is avoided: it has all records, but is kept out of the in-sync set so that it delays no put.

// avoidedReplicas returns the replicas that are caught up, but avoided.
func (v *View) avoidedReplicas() avoided.Set {
	statuses := avoided.Statuses{}
	for node, n := range v.Nodes {
		statuses[node] = n.Status
	}
	return avoided.NewSet(statuses)
}

// IsAvoided reports whether a broker has a replica that is caught up, but avoided.
func IsAvoided(v *View, node string) (found bool) {
	set := v.avoidedReplicas()
	for shard := range v.shards {
		found = found || slices.ContainsFunc(shard.Replicas, func(r *pb.Replica) bool { return r.NodeId == node && set.Has(shard, r) })
	}
	return found
}

// awaitsJoin reports whether a shard needs the broker node, which is in maintenance, to reach its minimum of in-sync replicas,
// and whether other replicas can still join the in-sync set to take its place. Only then is a wait useful. No replica can join a
// shard with a hole, which is a range of records that an operator has given up, because followers can't copy a hole.
func (v *View) awaitsJoin(shard *pb.Shard, node string) bool {
	leader := v.Nodes[metadata.LeaderNode(shard)]
	if leader == nil || v.Meta.HasHole(shard) {
		return false
	}
	var isMember bool // the broker has an intact replica in the in-sync set
	var others int    // the other such replicas
	var joining int   // the replicas that can still join
	for _, r := range shard.Replicas {
		switch state := v.Meta.Broker(r.NodeId).GetState(); {
		case r.NodeId == node:
			isMember = isMember || metadata.IsIntactMember(shard, r)
		case metadata.IsIntactMember(shard, r):
			others++
		case state != pb.BrokerState_BROKER_STATE_GONE:
			joining++
		}
	}
	return isMember && others < int(shard.MinInSync) && others+joining >= int(shard.MinInSync)
}
