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

// awaitsJoin reports whether a shard's puts need a broker in maintenance until another replica has joined the in-sync set.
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
