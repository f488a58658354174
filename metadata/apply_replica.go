package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// replicasCreated records that a node has created replicas on its disk. It skips replicas that were
// dropped in the meantime. A suspect replica that its node has verified can be elected again (I27).
func (d *draft) replicasCreated(c *pb.ReplicasCreated) *pb.CommandResult {
	if res := d.checkIncarnation(c.GetNodeId(), c.GetIncarnation()); res != nil {
		return res
	}
	for _, ref := range c.GetReplicas() {
		from := pb.ReplicaState_REPLICA_STATE_NEW
		if ref.GetVerified() && d.AllHave(FeatureVerdicts) {
			from = pb.ReplicaState_REPLICA_STATE_SUSPECT
		}
		sh, i := d.findReplica(ref)
		if sh == nil || sh.GetReplicas()[i].GetNodeId() != c.GetNodeId() || sh.GetReplicas()[i].GetState() != from {
			continue
		}
		sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
		setReplica(sh, i, pb.ReplicaState_REPLICA_STATE_CREATED)
		d.form(sh)
		d.electOffline(d.Shard(ref.GetStreamId(), ref.GetShard()))
	}
	return &pb.CommandResult{}
}

// markSuspect excludes damaged replicas from elections (I13). They stay in the
// in-sync set. It ignores reports from before the shard's latest recovery,
// because the operator may have accepted that loss.
func (d *draft) markSuspect(c *pb.MarkSuspect) *pb.CommandResult {
	if res := d.checkIncarnation(c.GetNodeId(), c.GetIncarnation()); res != nil {
		return res
	}
	for _, ref := range c.GetReplicas() {
		sh, i := d.findReplica(ref)
		if sh == nil {
			continue
		}
		r := sh.GetReplicas()[i]
		isStale := ref.Recoveries != nil && ref.GetRecoveries() != uint64(len(sh.GetRecoveries()))
		if r.GetNodeId() != c.GetNodeId() || r.GetState() != pb.ReplicaState_REPLICA_STATE_CREATED || isStale {
			continue
		}
		sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
		setReplica(sh, i, pb.ReplicaState_REPLICA_STATE_SUSPECT)
		if sh.GetLeader() == ref.GetReplicaId() {
			d.elect(sh)
		}
	}
	return &pb.CommandResult{}
}

// acceptLoss marks ranges as lost on an operator's order, either all or none.
// It refuses shards with several replicas, because a damaged replica could then
// be elected although another replica has all records.
func (d *draft) acceptLoss(c *pb.AcceptLoss) *pb.CommandResult {
	for _, lost := range c.GetRanges() {
		sh, _ := d.findReplica(lost.GetReplica())
		if sh == nil {
			return refuse(stream.NotFound, "no replica %d of shard %d/%d", lost.GetReplica().GetReplicaId(),
				lost.GetReplica().GetStreamId(), lost.GetReplica().GetShard())
		}
		if len(sh.GetReplicas()) > 1 && d.AllHave(FeatureSwapCorrupt) {
			return refuse(stream.WrongState, "shard %d/%d has other replicas, from which damage is repaired: if they are lost, use `shardstream cluster recover`",
				lost.GetReplica().GetStreamId(), lost.GetReplica().GetShard())
		}
		if lost.GetStart() > lost.GetEnd() {
			return refuse(stream.Invalid, "lost range [%d,%d) ends before it starts", lost.GetStart(), lost.GetEnd())
		}
	}
	for _, lost := range c.GetRanges() {
		sh, i := d.findReplica(lost.GetReplica())
		sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
		sh.Recoveries = append(slices.Clip(sh.GetRecoveries()), &pb.Recovery{
			AtMs: d.now, By: c.GetBy(), ReplicaId: lost.GetReplica().GetReplicaId(),
			Start: lost.GetStart(), End: lost.GetEnd(), Reason: lost.GetReason(),
		})
		d.noteLoss(sh)
		if sh.GetReplicas()[i].GetState() == pb.ReplicaState_REPLICA_STATE_SUSPECT {
			setReplica(sh, i, pb.ReplicaState_REPLICA_STATE_CREATED)
		}
		d.form(sh)
		d.electOffline(d.Shard(lost.GetReplica().GetStreamId(), lost.GetReplica().GetShard()))
	}
	return &pb.CommandResult{}
}

// checkIncarnation refuses a command that is not for the node's current
// incarnation (I11).
func (d *draft) checkIncarnation(node string, incarnation uint64) *pb.CommandResult {
	if now := d.Broker(node).GetIncarnation(); now == 0 || now != incarnation {
		return refuse(stream.Stale, "node %q has incarnation %d, not %d", node, now, incarnation)
	}
	return nil
}

// findReplica returns the shard and the replica's index in Replicas. The shard is nil if the replica
// no longer exists.
func (d *draft) findReplica(ref *pb.ReplicaRef) (*pb.Shard, int) {
	sh := d.Shard(ref.GetStreamId(), ref.GetShard())
	if i := replicaIndex(sh, ref.GetReplicaId()); i >= 0 {
		return sh, i
	}
	return nil, 0
}
