package metadata

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A successor is a new cluster that continues with the data of a lost one, after quorum loss or from a
// backup. No Raft command creates it: one node derives its first state here, and stores it as a snapshot.

// The previous cluster may have continued after the state that a successor starts from. The
// successor skips this many replica ids and epochs, to use none of them twice (I4, I8).
const (
	replicaIDsSkipped = 1 << 24
	epochsSkipped     = 1 << 16
)

// SuccessorConfig describes the successor of a cluster that has lost its majority or all its disks.
type SuccessorConfig struct {
	ClusterID    string
	NowMs        int64
	FeatureLevel uint32
	Founder      string // the node that stores the successor's first state
	// HasArchive is set if the founder runs with an archive. Its metadata may be older than that archive.
	HasArchive bool

	// Only a restore from a backup sets the other fields.
	From     *pb.RestoredFrom
	TokenKey []byte
	Nodes    []string // they replace the brokers, and include Founder
	// Restored returns the node that gets a shard's records, and the offset at which they end.
	Restored func(*pb.Shard) (node string, end uint64)
	// Whole reports whether a shard's restored log has no hole between two offsets. If it is nil, any log may have one.
	Whole func(sh *pb.Shard, start, end uint64) bool
	// Archive is set if the restore writes some shards into a new archive. Archived describes those shards.
	Archive  *pb.Archive
	Archived map[stream.ShardID]*pb.ShardArchive
}

// NewSuccessorState returns the first state of a successor of the cluster. All its brokers are FENCED until
// they register.
//
// Clients may have seen records that the successor lacks. So each open shard is closed where its
// copy ends, and a descendant with the same hash keys takes the new records (I24). A restore knows each
// shard's copy. Otherwise all shards are offline until RecoverShard chooses their copies.
func (s *State) NewSuccessorState(r SuccessorConfig) *State {
	d := newDraft(s, s.index+1, &pb.Command{TimeMs: r.NowMs, TimeMayJump: true})
	c := d.editCluster()
	c.OriginId = OriginID(c)
	c.Id = r.ClusterID
	c.RebalancingSinceMs = 0
	c.RefoundedMs = max(c.GetRefoundedMs()+1, r.NowMs)
	c.NextReplicaId += replicaIDsSkipped
	if r.TokenKey != nil {
		c.TokenKey = r.TokenKey
	}
	c.Backups, c.LatestBackup = nil, ""
	c.RestoredFrom = r.From
	if r.Restored != nil || s.ArchiveIsUnused("") {
		// Do not continue the previous archive: it is unused, or the backup has all records while the previous cluster may still
		// delete chunks. A founder with an archive that this metadata does not know gets a placeholder, so that successorArchive
		// marks the shards as unsure.
		c.Archive = r.Archive
		if r.HasArchive {
			c.Archive = &pb.Archive{Id: r.ClusterID, Unmarked: true}
		}
	}
	if r.Restored != nil {
		c.DeliveriesWait = s.HasDeliveries()
	}
	d.successorBrokers(r)

	var brokers []placement.Broker
	for _, b := range d.brokers {
		brokers = append(brokers, placement.Broker{Node: stream.NodeID(b.GetNodeId()), Zone: b.GetZone()})
	}
	placer := placement.NewPlacer(placement.Groups(Groups(c), brokers), brokers)
	for _, e := range slices.Backward(s.byID()) { // a queue comes before its stream
		// An unfinished restore of one stream may have lost records, and its backup still has them all.
		if e.stream.GetStatus() == pb.StreamStatus_STREAM_STATUS_DELETING || IsRestoring(e.stream) {
			if IsQueue(e.stream) {
				d.detachQueue(e.stream)
			}
			d.remove(e.stream.GetId())
			continue
		}
		empty := d.successorStream(e.stream.GetId(), r) // the shards that have no records yet
		for i, nodes := range placer.Place(len(empty), nil) {
			d.placeShard(empty[i], NodeIDs(nodes))
			empty[i].Epoch += epochsSkipped
		}
	}
	return d.finish()
}

// OriginID returns the id of the first cluster in a line of successors. Values that must outlast a
// recovery depend on this id, such as wrapped data keys.
func OriginID(c *pb.ClusterInfo) string { return cmp.Or(c.GetOriginId(), c.GetId()) }

// AwaitsCopy reports whether NewSuccessorState has taken the shard offline, and no operator has chosen its
// copy since.
func AwaitsCopy(sh *pb.Shard) bool { return len(sh.GetLastInSync()) > 0 }

func (d *draft) successorFactor() uint32 { return uint32(min(placement.GroupSize, len(d.brokers))) }

func (d *draft) successorBrokers(r SuccessorConfig) {
	old := d.brokers
	d.brokers = nil
	if r.Nodes != nil {
		old = nil
		for _, node := range r.Nodes {
			old = append(old, &pb.Broker{NodeId: node}) // sameDisk trusts the first disk of such a broker
		}
	}
	for _, b := range old {
		if b.GetState() == pb.BrokerState_BROKER_STATE_GONE && b.GetNodeId() != r.Founder {
			continue
		}
		b = proto.CloneOf(b)
		b.State, b.ChangedMs = pb.BrokerState_BROKER_STATE_FENCED, d.now
		b.Reason = "it has not joined the recovered cluster yet"
		b.FeatureLevel = r.FeatureLevel
		b.Draining, b.Maintenance = false, false
		d.putBroker(b)
	}
}

// successorStream changes one stream for NewSuccessorState, and returns the shards that need a placement.
//
// It starts a reshard that replaces each open shard with a new shard for the same hash keys. The old shards become SEALING, so
// the ordinary steps of apply_seal.go close them at whatever end their surviving copies have. A ledger's shard stays open.
func (d *draft) successorStream(id uint64, r SuccessorConfig) (empty []*pb.Shard) {
	d.breakMirror(id, "was recovered or restored")
	s := d.editStream(id)
	e := d.editShards(id)
	// A reshard in progress is undone. Its new shards are last in the list, and have no records.
	e.shards = e.shards[:len(e.shards)-len(s.GetReshard().GetChildren())-len(s.GetReshard().GetPassing())]
	if s.GetStatus() == pb.StreamStatus_STREAM_STATUS_CREATING {
		s.CreatedMs = d.now
	}
	re := &pb.Resharding{StartedMs: d.now} // replaces the open shards
	plan := rescaling{next: NextNumber(e.shards)}
	for _, old := range e.shards {
		if finished(old) {
			continue
		}
		sh := d.editShard(id, old.GetNumber())
		if sh.GetState() == pb.ShardState_SHARD_STATE_CREATING {
			// The new creation time changes the shard's sequence numbers (I24).
			sh.CreatedMs = d.now
			clearReplicas(sh)
			sh.LastInSync = nil
			empty = append(empty, sh)
			continue
		}
		if sh.GetState() != pb.ShardState_SHARD_STATE_CLOSED && !IsLedger(s) {
			sh.State, sh.Sealed = pb.ShardState_SHARD_STATE_SEALING, false
			sh.FinalOffset, sh.LastArrivalMs = 0, 0
			sh.SourceEnd = ""
			re.Parents = append(re.Parents, sh.GetNumber())
			plan.renew(pieceOf(sh))
		}
		d.successorArchive(sh, IsLedger(s), r)
		d.successorShard(sh, IsLedger(s), r)
	}
	for _, p := range plan.made {
		sh := &pb.Shard{
			StreamId: id, Number: p.number, State: pb.ShardState_SHARD_STATE_CREATING, CreatedMs: d.now,
			Range: NewHashRange(p.keys), Parents: p.parents, Version: 1,
			// The previous cluster may have used this number for a shard that is lost, and a queue's ledger may still have
			// offsets in it. A recovery from offset 0 resets such positions.
			Recoveries: []*pb.Recovery{{AtMs: d.now, Reason: "the cluster was recovered", BehindEnd: true}},
		}
		e.shards = append(e.shards, sh)
		if p.intermediate {
			re.Passing = append(re.Passing, p.number)
		} else {
			re.Children = append(re.Children, p.number)
			empty = append(empty, sh)
		}
	}
	if len(re.GetParents()) > 0 {
		s.Status, s.Reshard = pb.StreamStatus_STREAM_STATUS_UPDATING, re
	}
	s.TransitionAfterMs, s.NextShardNumber = 0, NextNumber(e.shards)
	for _, k := range kinds {
		k.store.succeed(s)
	}
	d.recount(e)
	return empty
}

// renew plans a new shard with the hash keys of p. It splits p and merges the halves, because the KCL
// stops at a shard whose only child has no second parent.
func (r *rescaling) renew(p *piece) {
	if p.keys.Start == p.keys.End {
		r.add(p.keys, p)
		return
	}
	halves := r.split(p)
	r.merge(halves[0], halves[1])
}

// successorShard replaces the replicas of a shard that may have records.
//
// The shard gets a single replica. After a restore, that replica is the restored copy, and a recovery marks its end. After quorum
// loss, it is a LOST placeholder that keeps the shard offline, and LastInSync lists the previous members from which an operator
// chooses.
func (d *draft) successorShard(sh *pb.Shard, ledger bool, r SuccessorConfig) {
	// A stream's shard takes no more records, so it can end on a single copy. Otherwise puts to its
	// child would wait until another broker has copied the whole shard.
	sh.ReplicationFactor, sh.MinInSync = d.successorFactor(), 1
	if ledger {
		sh.MinInSync = min(2, sh.GetReplicationFactor())
	}
	sh.Leader = 0
	sh.Epoch += epochsSkipped
	only := d.newReplica(r.Founder)
	if r.Restored == nil {
		if !AwaitsCopy(sh) {
			sh.LastInSync = append(slices.Clone(sh.GetInSync()), only.GetId()) // never empty
		}
		// Spare stays, because it tells how many copies of LastInSync an operator must compare.
		// The founder's registration adds an empty replica, for the case that no disk has a copy.
		only.State = pb.ReplicaState_REPLICA_STATE_LOST
		sh.Replicas, sh.InSync = []*pb.Replica{only}, []uint64{only.GetId()}
		return
	}
	sh.LastCopies = nil // a backup does not have them
	node, end := r.Restored(sh)
	only.NodeId, only.State = node, pb.ReplicaState_REPLICA_STATE_CREATED
	sh.Replicas, sh.InSync = []*pb.Replica{only}, []uint64{only.GetId()}
	sh.Spare, sh.LastInSync = 0, nil
	if hasEnd(sh) {
		sh.FinalOffset = min(sh.GetFinalOffset(), end)
	}
	var recoveries []*pb.Recovery
	for _, old := range sh.GetRecoveries() {
		old = proto.CloneOf(old)
		// A range counts as a hole in a log only if it names that log's replica (leavesHole), so the ranges pass to the new
		// replica. A range without a replica was lost in the previous archive. It becomes a hole only if the shard is restored
		// into the log, and the backup lacks those records too. A restored archive has chunks for its holes.
		inLog := len(sh.GetArchive().GetSpans()) == 0 && (r.Whole == nil || !r.Whole(sh, old.GetStart(), old.GetEnd()))
		if inLog || old.GetReplicaId() != 0 || old.GetBehindEnd() {
			old.ReplicaId = only.GetId()
		}
		old.Archived = false
		recoveries = append(recoveries, old)
	}
	sh.Recoveries = append(recoveries, &pb.Recovery{
		AtMs: d.now, ReplicaId: only.GetId(), Start: end, End: end, Reason: restoredReason, BehindEnd: true,
	})
}

// State returns the view as a state, for a backup.
func (m *View) State() *State {
	d := newDraft(&State{index: m.Index, cluster: m.Cluster, brokers: m.Brokers, names: NewState().names}, m.Index, &pb.Command{})
	for s := range m.All {
		e := &entry{stream: s.Stream, shards: s.Shards}
		d.put(e)
		d.recount(e)
		d.ownNames().Insert([]byte(s.GetName()), s.GetId())
	}
	return d.finish()
}
