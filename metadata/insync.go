package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A shard's in-sync set has the replicas that may become its leader. They are its members. Min-in-sync is the set's least
// size. The spare is how many members may lack a committed record: 0, or 1 with --acknowledge two.

// setInSync replaces a shard's in-sync set, and drops LOST replicas that are
// not in the new set. Once a replicated shard has two members, min-in-sync
// rises to 2 (I1). The shard must come from editShard.
func setInSync(sh *pb.Shard, ids []uint64) {
	sh.InSync = ids
	lost := func(r *pb.Replica) bool {
		return r.GetState() == pb.ReplicaState_REPLICA_STATE_LOST && !slices.Contains(ids, r.GetId())
	}
	if slices.ContainsFunc(sh.GetReplicas(), lost) {
		sh.Replicas = slices.DeleteFunc(slices.Clone(sh.GetReplicas()), lost)
	}
	raiseMinInSync(sh)
}

func raiseMinInSync(sh *pb.Shard) {
	if len(sh.GetInSync()) >= 2 && sh.GetMinInSync() < 2 && sh.GetReplicationFactor() >= 2 {
		sh.MinInSync = 2
	}
}

// AboveMinInSync reports whether the metadata may remove any member from the in-sync set: min-in-sync
// of the others have each committed record (I1). Otherwise even a dead member stays, until the
// shard's leader replaces it, or knows that the others have all records.
func AboveMinInSync(sh *pb.Shard) bool { return certainCopies(sh) > int(sh.GetMinInSync()) }

// MaySpare reports whether a shard's leader may ask for a spare. A shard that takes no more records gains
// nothing from one, and without it, any member can serve the shard alone. With a replication factor of 2, a
// spare would keep the third replica of a move from being dropped.
func (s *State) MaySpare(sh *pb.Shard) bool {
	return sh.GetReplicationFactor() >= 3 && !hasEnd(sh) && s.AllHave(FeatureCopies)
}

// certainCopies returns how many members of the in-sync set have each committed record at least.
func certainCopies(sh *pb.Shard) int { return len(sh.GetInSync()) - int(sh.GetSpare()) }

// shrink removes the node's replicas from the in-sync set, LOST replicas first,
// as far as min-in-sync allows. The shard must come from editShard.
func shrink(sh *pb.Shard, node string) {
	for _, lostOnes := range []bool{true, false} {
		for _, r := range sh.GetReplicas() {
			lost := r.GetState() == pb.ReplicaState_REPLICA_STATE_LOST
			if r.GetNodeId() == node && lost == lostOnes && AboveMinInSync(sh) && slices.Contains(sh.GetInSync(), r.GetId()) {
				setInSync(sh, without(sh.GetInSync(), r.GetId()))
			}
		}
	}
}

func without(ids []uint64, id uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(ids), func(other uint64) bool { return other == id })
}

func inSyncOn(sh *pb.Shard, node string) bool {
	return slices.ContainsFunc(sh.GetReplicas(), func(r *pb.Replica) bool {
		return r.GetNodeId() == node && slices.Contains(sh.GetInSync(), r.GetId())
	})
}

// ReplicaByID returns the shard's replica with an id, or nil.
func ReplicaByID(sh *pb.Shard, id uint64) *pb.Replica {
	if i := replicaIndex(sh, id); i >= 0 {
		return sh.GetReplicas()[i]
	}
	return nil
}

func replicaIndex(sh *pb.Shard, id uint64) int {
	return slices.IndexFunc(sh.GetReplicas(), func(r *pb.Replica) bool { return r.GetId() == id })
}

// ReplicaOn returns the shard's replica on a node, or nil. It skips LOST replicas.
func ReplicaOn(sh *pb.Shard, node stream.NodeID) *pb.Replica {
	for _, r := range sh.GetReplicas() {
		if r.GetNodeId() == string(node) && r.GetState() != pb.ReplicaState_REPLICA_STATE_LOST {
			return r
		}
	}
	return nil
}

// IsIntactMember reports whether a replica is in the shard's in-sync set, and neither new, suspect nor lost.
func IsIntactMember(sh *pb.Shard, r *pb.Replica) bool {
	return r.GetState() == pb.ReplicaState_REPLICA_STATE_CREATED && slices.Contains(sh.GetInSync(), r.GetId())
}

// CountReplicas returns how many of the shard's replicas meet a condition.
func CountReplicas(sh *pb.Shard, is func(*pb.Shard, *pb.Replica) bool) (n int) {
	for _, r := range sh.GetReplicas() {
		if is(sh, r) {
			n++
		}
	}
	return n
}
