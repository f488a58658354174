// Package avoided defines which replicas are caught up, but kept out of their in-sync sets because they would slow down puts.
//
// An avoided replica is no unfinished copy, so nothing should wait for it to catch up. It may still lack the newest
// committed records, so it never counts as a complete copy. Its leader adds it to the in-sync set when the shard requires it.
package avoided

import (
	"slices"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// maxLagBytes is the most that a leader has in flight to one follower.
const maxLagBytes = 4 << 20

// syncLimit is the fsync latency from which a disk can't serve puts. A batch can wait for two syncs, and a leader evicts
// even a required replica after 2 s.
const syncLimit = time.Second

// A Set has the replica IDs of the followers that are caught up, but avoided. A leader avoids a follower if the follower's broker
// is far slower than its peers, or if the follower is barred: kept out of the in-sync set for a while after a stall. A nil Set is
// empty.
type Set map[uint64]bool

// Statuses has the status reports of brokers by node ID. A broker that has not responded is absent or nil.
type Statuses map[string]*pb.NodeStatusResponse

// NewSet returns the avoided replicas. A replica counts only if both its leader and its own broker have reported, because
// the leader of an idle shard can't tell that a follower's disk hangs.
func NewSet(statuses Statuses) Set {
	s := Set{}
	for _, leader := range statuses {
		s.addFollowers(leader, statuses)
	}
	return s
}

func canServePuts(broker *pb.NodeStatusResponse) bool {
	return broker != nil && !broker.DiskStalled && !broker.DiskFull && time.Duration(broker.FsyncNs) < syncLimit
}

func (s Set) addFollowers(leader *pb.NodeStatusResponse, statuses Statuses) {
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
			if isCaughtUp && (isSlow[f.NodeId] || f.BarredMs > 0) && canServePuts(statuses[f.NodeId]) {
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
