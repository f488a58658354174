package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// rebalance records the start or the end of a rebalance. The controller plans the moves.
//
// RebalancingSinceMs also identifies the request. A new request raises it, and an end that names another value is ignored, so the
// end of one rebalance can't cancel the next. An end with 0 ends any rebalance. Below FeatureGaps, a request during a running
// rebalance changes nothing.
func (d *draft) rebalance(c *pb.Rebalance) *pb.CommandResult {
	switch since := d.cluster.GetRebalancingSinceMs(); {
	case c.GetEnd() && since != 0 && (c.GetSinceMs() == 0 || c.GetSinceMs() == since):
		d.editCluster().RebalancingSinceMs = 0
	case !c.GetEnd() && (since == 0 || d.AllHave(FeatureGaps)):
		d.editCluster().RebalancingSinceMs = max(since+1, d.now)
	}
	return &pb.CommandResult{}
}

// recoverShard brings an offline shard back with one replica that an operator
// chose.
//
// No other command leaves an in-sync set below min-in-sync. Min-in-sync itself stays, so the leader
// acknowledges no record until enough replicas have it (I1). All other replica ids become invalid,
// so no replica is cut below its high watermark (I7), and an operator can still search those
// replicas for lost records.
//
// LostFrom is the end of the chosen replica, and LostTo is the highest end that any replica is known to have had. New records
// reuse the offsets in between. Each range in Damage is corrupt inside the chosen replica, and becomes a hole. Recovery.Ended
// lists the other replicas, so that their brokers set the data aside instead of deleting it.
func (d *draft) recoverShard(c *pb.RecoverShard) *pb.CommandResult {
	sh := d.Shard(c.GetStreamId(), c.GetShard())
	if res := d.checkRecovery(sh, c); res != nil {
		return res
	}
	sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
	// Archived records are not lost. If the chosen replica ends before them, its broker restarts it after them.
	lostFrom := max(c.GetLostFrom(), ArchivedEnd(sh))
	recovery := &pb.Recovery{
		AtMs: d.now, By: c.GetBy(), Reason: c.GetReason(), ReplicaId: c.GetReplicaId(),
		Start: lostFrom, End: max(lostFrom, c.GetLostTo()), BehindEnd: true,
	}
	chosen := &pb.Replica{Id: c.GetReplicaId(), NodeId: c.GetNodeId(), State: pb.ReplicaState_REPLICA_STATE_CREATED}
	replicas := []*pb.Replica{chosen}
	placed := map[string]bool{c.GetNodeId(): true}
	for _, r := range sh.GetReplicas() {
		if r.GetId() != c.GetReplicaId() {
			recovery.Ended = append(recovery.Ended, r.GetId())
		}
		// Skip brokers that are not LIVE. The controller adds the missing replicas
		// later.
		if node := r.GetNodeId(); !placed[node] && d.Broker(node).GetState() == pb.BrokerState_BROKER_STATE_LIVE {
			placed[node] = true
			replicas = append(replicas, d.newReplica(node))
		}
	}
	// In a successor cluster, LastInSync has the replicas of the previous cluster, which may have the lost records too.
	if c.GetLostFrom() < c.GetLostTo() || len(c.GetDamage()) > 0 {
		recovery.Ended = append(recovery.Ended, without(sh.GetLastInSync(), c.GetReplicaId())...)
	}
	sh.Replicas, sh.LastInSync = replicas, nil
	sh.LastCopies = otherLastCopies(sh, c.GetReplicaId())
	sh.InSync, sh.Spare = []uint64{c.GetReplicaId()}, 0
	sh.Recoveries = append(slices.Clip(sh.GetRecoveries()), recovery)
	for _, lost := range c.GetDamage() {
		sh.Recoveries = append(sh.Recoveries, &pb.Recovery{
			AtMs: d.now, By: c.GetBy(), ReplicaId: c.GetReplicaId(), Start: lost.GetStart(), End: lost.GetEnd(), Reason: lost.GetReason(),
		})
	}
	if sh.GetFinalOffset() > lostFrom && hasEnd(sh) {
		// End the shard where the chosen replica ends. Readers must reach the final
		// offset before they can continue with the children.
		sh.FinalOffset = lostFrom
	}
	d.elect(sh)
	d.noteLoss(sh)
	return &pb.CommandResult{}
}

// Stranded reports whether a hole in the leader's log keeps the in-sync set
// below min-in-sync. That can happen after a recovery, because followers cannot
// copy past a hole.
//
// A stranded shard serves reads but refuses puts (I1). Puts resume when a
// reshard replaces the shard, or when the hole expires and the followers catch
// up.
func Stranded(sh *pb.Shard) bool {
	isHole := func(r *pb.Recovery) bool { return leavesHole(sh, r) }
	return len(sh.GetInSync()) < int(sh.GetMinInSync()) && slices.ContainsFunc(sh.GetRecoveries(), isHole)
}

// HasHole reports whether the leader's log has a hole that has not expired yet.
// Followers cannot copy past a hole, so an in-sync follower proves that the
// hole is gone. A ledger's hole does not count, because its leader trims it.
func (s *State) HasHole(sh *pb.Shard) bool {
	return len(sh.GetRecoveries()) > 0 && hasHole(s.cluster, s.Stream(sh.GetStreamId()), sh)
}

// HasHole is like State.HasHole.
func (v *View) HasHole(sh *pb.Shard) bool {
	return hasHole(v.Cluster, v.Stream(sh.GetStreamId()).Stream, sh)
}

func hasHole(cluster *pb.ClusterInfo, of *pb.Stream, sh *pb.Shard) bool {
	return len(sh.GetInSync()) < 2 && slices.ContainsFunc(sh.GetRecoveries(), func(r *pb.Recovery) bool {
		return leavesHole(sh, r) && !IsLedger(of) && r.GetAtMs() >= ExpiredBefore(cluster, of, cluster.GetNowMs())
	})
}

// leavesHole reports whether a recovery has given up a range of offsets inside the log of the shard's current leader.
func leavesHole(sh *pb.Shard, r *pb.Recovery) bool {
	return !r.GetBehindEnd() && r.GetReplicaId() != 0 && r.GetReplicaId() == sh.GetLeader() && r.GetStart() < r.GetEnd()
}

// hasEnd reports whether a shard's final offset is known.
func hasEnd(sh *pb.Shard) bool {
	return sh.GetSealed() || sh.GetState() == pb.ShardState_SHARD_STATE_CLOSED
}

// checkRecovery refuses a recovery that is invalid, or whose shard or broker
// has changed since the operator inspected it.
func (d *draft) checkRecovery(sh *pb.Shard, c *pb.RecoverShard) *pb.CommandResult {
	b := d.Broker(c.GetNodeId())
	listed := ReplicaByID(sh, c.GetReplicaId())
	switch {
	case sh == nil:
		return refuse(stream.NotFound, "there is no shard %d of stream %d", c.GetShard(), c.GetStreamId())
	case sh.GetLeader() != 0:
		return refuse(stream.WrongState, "shard %d of stream %d has a leader: there is nothing to recover", c.GetShard(), c.GetStreamId())
	case finished(sh), !IsFormed(sh), d.Stream(c.GetStreamId()).GetStatus() == pb.StreamStatus_STREAM_STATUS_DELETING:
		return refuse(stream.WrongState, "shard %d of stream %d holds no records", c.GetShard(), c.GetStreamId())
	case sh.GetVersion() != c.GetVersion():
		return refuse(stream.Stale, "shard %d of stream %d has changed since you inspected it: inspect it again", c.GetShard(), c.GetStreamId())
	case b.GetIncarnation() == 0 || b.GetIncarnation() != c.GetIncarnation():
		return refuse(stream.Stale, "broker %q has restarted since you inspected the shard: inspect it again", c.GetNodeId()) // I11
	case electable(b) == 0:
		return refuse(stream.WrongState, "broker %q is %s", c.GetNodeId(), b.GetState())
	case c.GetReplicaId() == 0 || c.GetReplicaId() >= d.cluster.GetNextReplicaId():
		return refuse(stream.Invalid, "replica %d never existed", c.GetReplicaId()) // I8
	case listed != nil && listed.GetNodeId() != c.GetNodeId(),
		listed != nil && listed.GetState() == pb.ReplicaState_REPLICA_STATE_LOST && !d.AllHave(FeatureSwapCorrupt):
		return refuse(stream.Invalid, "replica %d is not on the disk of broker %q", c.GetReplicaId(), c.GetNodeId()) // I8
	case c.GetLostFrom() > c.GetLostTo():
		return refuse(stream.Invalid, "lost range [%d,%d) ends before it starts", c.GetLostFrom(), c.GetLostTo())
	}
	for _, lost := range c.GetDamage() {
		if lost.GetStart() > lost.GetEnd() {
			return refuse(stream.Invalid, "lost range [%d,%d) ends before it starts", lost.GetStart(), lost.GetEnd())
		}
	}
	return nil
}
