package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file applies the controller's changes of single shards: their replication factors, leaders and replicas. Each
// item names the version of its shard, and is refused if the shard has changed since the controller's plan.

// setFactor sets a shard's replication factor, and its min-in-sync unless the command has 0 for that. It adds and drops no
// replica: the controller does that with later commands.
func (d *draft) setFactor(c *pb.FactorChange) stream.Kind {
	sh, kind := d.shardAt(c.GetStreamId(), c.GetShard(), c.GetVersion())
	if sh == nil {
		return kind
	}
	factor, minInSync := c.GetReplicationFactor(), c.GetMinInSync()
	if minInSync == 0 {
		minInSync = sh.GetMinInSync()
	}
	switch {
	case factor == 0 || minInSync > factor:
		return stream.Invalid
	case IsFormed(sh) && int(minInSync) > certainCopies(sh):
		return stream.WrongState // the in-sync set would be below min-in-sync
	case minInSync < 2 && factor >= 2 && len(sh.GetInSync()) >= 2 && c.GetMinInSync() != 0:
		return stream.Invalid // losing one disk could lose records (I1)
	case factor == sh.GetReplicationFactor() && minInSync == sh.GetMinInSync():
		return 0
	}
	sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
	sh.ReplicationFactor, sh.MinInSync = factor, minInSync
	raiseMinInSync(sh)
	return 0
}

// shardAt returns a shard that may be changed, or nil and the reason. It
// compares version with the state before this command, so that several items
// can change one shard.
func (d *draft) shardAt(id uint64, number uint32, version uint64) (*pb.Shard, stream.Kind) {
	sh := d.Shard(id, number)
	switch {
	case sh == nil:
		return nil, stream.NotFound
	case d.before.Shard(id, number).GetVersion() != version:
		return nil, stream.Stale
	case finished(sh), d.Stream(id).GetStatus() == pb.StreamStatus_STREAM_STATUS_DELETING:
		return nil, stream.WrongState
	}
	return sh, 0
}

// moveLeaders moves leaderships to in-sync replicas on LIVE brokers.
func (d *draft) moveLeaders(c *pb.MoveLeaders) *pb.CommandResult {
	return applyItems(c.GetMoves(), d.moveLeader)
}

func (d *draft) moveLeader(c *pb.ReplicaChange) stream.Kind {
	sh, kind := d.shardAt(c.GetStreamId(), c.GetShard(), c.GetVersion())
	if sh == nil {
		return kind
	}
	r := ReplicaByID(sh, c.GetReplicaId())
	switch {
	case r == nil:
		return stream.NotFound
	case sh.GetLeader() == r.GetId():
		return 0
	case r.GetState() != pb.ReplicaState_REPLICA_STATE_CREATED, !slices.Contains(sh.GetInSync(), r.GetId()),
		d.Broker(r.GetNodeId()).GetState() != pb.BrokerState_BROKER_STATE_LIVE, !d.CanElect(sh):
		return stream.WrongState
	}
	sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
	sh.Leader = r.GetId()
	sh.Epoch++
	return 0
}

// addReplicas adds NEW replicas to shards. A replica joins the in-sync set
// later, when the shard's leader reports that it has caught up (I9).
func (d *draft) addReplicas(c *pb.AddReplicas) *pb.CommandResult {
	return applyItems(c.GetPlaces(), d.addReplica)
}

func (d *draft) addReplica(c *pb.ReplicaPlace) stream.Kind {
	sh, kind := d.shardAt(c.GetStreamId(), c.GetShard(), c.GetVersion())
	if sh == nil {
		return kind
	}
	if d.Broker(c.GetNodeId()).GetState() != pb.BrokerState_BROKER_STATE_LIVE {
		return stream.WrongState
	}
	if ReplicaOn(sh, stream.NodeID(c.GetNodeId())) != nil {
		return stream.AlreadyExists
	}
	sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
	// Keep LOST replicas at the end of the list.
	at := slices.IndexFunc(sh.GetReplicas(), func(r *pb.Replica) bool { return r.GetState() == pb.ReplicaState_REPLICA_STATE_LOST })
	if at < 0 {
		at = len(sh.GetReplicas())
	}
	sh.Replicas = slices.Insert(slices.Clone(sh.GetReplicas()), at, d.newReplica(c.GetNodeId()))
	return 0
}

// dropReplica removes a replica unless that could lose records. It refuses to drop the leader, the
// only replica, or a member that min-in-sync requires (I1). From an offline shard, it drops only
// empty replicas, because an operator may need the others for a recovery.
//
// A damaged member at min-in-sync blocks writes, so dropReplica replaces it:
// the member becomes LOST, and its node gets a new replica.
func (d *draft) dropReplica(c *pb.ReplicaChange) stream.Kind {
	sh, kind := d.shardAt(c.GetStreamId(), c.GetShard(), c.GetVersion())
	if sh == nil {
		return kind
	}
	i := replicaIndex(sh, c.GetReplicaId())
	if i < 0 {
		return stream.NotFound
	}
	r := sh.GetReplicas()[i]
	member := slices.Contains(sh.GetInSync(), r.GetId())
	isRequired := member && !AboveMinInSync(sh)
	isSuspect := r.GetState() == pb.ReplicaState_REPLICA_STATE_SUSPECT
	if isSuspect && isRequired && sh.GetLeader() != 0 && d.AllHave(FeatureSwapCorrupt) {
		d.void(sh, r.GetNodeId())
		return 0
	}
	empty := r.GetState() == pb.ReplicaState_REPLICA_STATE_NEW || !IsFormed(sh)
	mayServeRecovery := sh.GetLeader() == 0 && !empty
	if r.GetId() == sh.GetLeader() || isRequired || len(sh.GetReplicas()) == 1 || mayServeRecovery {
		return stream.WrongState
	}
	sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
	sh.Replicas = slices.Delete(slices.Clone(sh.GetReplicas()), i, i+1)
	if member {
		setInSync(sh, without(sh.GetInSync(), r.GetId()))
	}
	d.form(sh) // a new shard may have been waiting only for this replica
	return 0
}
