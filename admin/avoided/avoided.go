// Package avoided defines which replicas are caught up, but kept out of their in-sync sets because they would slow down puts.
//
// An avoided replica is no unfinished copy, so nothing should wait for it to catch up. It may still lack the newest
// committed records, so it never counts as a complete copy. Its leader adds it to the in-sync set when the shard requires it.
package avoided

import (
	"slices"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// maxLagBytes is the most that a leader has in flight to one follower.
const maxLagBytes = 4 << 20

// A Set has the IDs of the followers that their leaders report as caught up, and as slow or barred. A nil Set is empty.
type Set map[uint64]bool

// Add adds the followers of the shards that a broker leads. It reads only fields that brokers of 1.3.0 report too.
func (s Set) Add(leader *pb.NodeStatusResponse) {
	isSlow, fallsBehind := make(map[string]bool), make(map[string]bool)
	for _, verdict := range leader.GetSlowVerdicts().GetBrokers() {
		isSlow[verdict.NodeId] = true
	}
	for _, lag := range leader.GetGrowingLags() {
		fallsBehind[lag.NodeId] = true
	}
	for _, r := range leader.GetReplicas() {
		for _, f := range r.Followers {
			isCaughtUp := f.Attached && !f.CatchingUp && f.RemainingBytes <= maxLagBytes && !fallsBehind[f.NodeId]
			if isCaughtUp && (isSlow[f.NodeId] || f.BarredMs > 0) {
				s[f.ReplicaId] = true
			}
		}
	}
}

// Has reports whether a replica is caught up, but avoided.
func (s Set) Has(shard *pb.Shard, r *pb.Replica) bool {
	return s[r.Id] && shard.Leader != 0 && r.State == pb.ReplicaState_REPLICA_STATE_CREATED && !metadata.IsIntactMember(shard, r)
}

// IsBehind reports whether a replica is neither in sync nor avoided.
func (s Set) IsBehind(shard *pb.Shard, r *pb.Replica) bool {
	return !slices.Contains(shard.InSync, r.Id) && !s.Has(shard, r)
}

// IsSupportedAt reports whether a broker with this feature level adds an avoided replica to the in-sync set before a member
// leaves, and lists its shard as troubled. An older broker adds the replica only when a member stalls or is down.
func IsSupportedAt(featureLevel uint32) bool { return featureLevel >= 15 }
