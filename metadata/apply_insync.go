package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// alterInSync applies a leader's changes to in-sync sets, each by
// compare-and-set (I10). A refused item does not fail the command.
func (d *draft) alterInSync(c *pb.AlterInSync) *pb.CommandResult {
	if res := d.checkIncarnation(c.GetNodeId(), c.GetIncarnation()); res != nil {
		return res
	}
	return applyItems(c.GetChanges(), func(change *pb.InSyncChange) stream.Kind { return d.changeInSync(c.GetNodeId(), change) })
}

// changeInSync applies one request of a shard's leader, and returns 0 or the kind of the refusal. Besides a new in-sync set, the
// leader can request one of three things:
//   - Resign: a new election, because too few members are left with which the leader could compare its log.
//   - Successor: a new epoch under a given member, because a follower has committed records that the leader lacks.
//   - Retire: that such a follower outside the in-sync set is preserved as a last copy (last_copy.go).
func (d *draft) changeInSync(node string, c *pb.InSyncChange) stream.Kind {
	sh := d.Shard(c.GetStreamId(), c.GetShard())
	switch {
	case sh == nil:
		return stream.NotFound
	case sh.GetEpoch() != c.GetEpoch(), sh.GetVersion() != c.GetVersion(),
		ReplicaByID(sh, sh.GetLeader()).GetNodeId() != node:
		return stream.Stale
	case c.GetResign():
		d.elect(d.editShard(sh.GetStreamId(), sh.GetNumber()))
		return 0
	case c.GetSuccessor() != 0:
		d.handOver(sh, c.GetSuccessor())
		return 0
	case c.GetRetire() != nil:
		return d.retire(sh, c.GetRetire())
	case !validChange(sh, c):
		return stream.Invalid
	}
	if c.GetAdded() != 0 && !d.joins(ReplicaByID(sh, c.GetAdded()), c.GetAddedIncarnation()) {
		// Raise the version, so that the leader notices the refusal. The leader
		// waits for the proposed member until it reads a newer version (I3).
		d.editShard(sh.GetStreamId(), sh.GetNumber())
		return stream.Stale
	}
	sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
	sh.Spare = c.GetSpare()
	setInSync(sh, slices.Clone(c.GetInSync()))
	return 0
}

// validChange reports whether the proposed in-sync set is well formed. The set
// must consist of distinct replicas of the shard, include the leader, and reach
// min-in-sync without its spare (I1). Only c.Added may be a new member.
func validChange(sh *pb.Shard, c *pb.InSyncChange) bool {
	ids := c.GetInSync()
	if c.GetSpare() > 0 && len(ids)-int(c.GetSpare()) < max(2, int(sh.GetMinInSync())) {
		return false
	}
	if len(ids) < max(1, int(sh.GetMinInSync())) || !slices.Contains(ids, sh.GetLeader()) {
		return false
	}
	if c.GetAdded() != 0 && (!slices.Contains(ids, c.GetAdded()) || slices.Contains(sh.GetInSync(), c.GetAdded())) {
		return false
	}
	for i, id := range ids {
		isDuplicate := slices.Contains(ids[:i], id)
		mayBeMember := id == c.GetAdded() || slices.Contains(sh.GetInSync(), id)
		if isDuplicate || ReplicaByID(sh, id) == nil || !mayBeMember {
			return false
		}
	}
	return true
}

// joins reports whether a replica that caught up in the given incarnation may
// join the in-sync set. Its node must not have restarted since (I11).
func (d *draft) joins(r *pb.Replica, incarnation uint64) bool {
	return d.MayJoin(r) && d.Broker(r.GetNodeId()).GetIncarnation() == incarnation
}

// MayJoin reports whether a replica may join its shard's in-sync set once it has caught up. The
// replica must be on disk and undamaged, and its broker LIVE or DRAINING. A shard needs a draining
// broker's replica until a replacement is in sync.
func (s *State) MayJoin(r *pb.Replica) bool {
	switch s.Broker(r.GetNodeId()).GetState() {
	case pb.BrokerState_BROKER_STATE_LIVE, pb.BrokerState_BROKER_STATE_DRAINING:
		return r.GetState() == pb.ReplicaState_REPLICA_STATE_CREATED
	}
	return false
}
