package metadata

import (
	"slices"

	iradix "github.com/hashicorp/go-immutable-radix"

	pb "shardstream/proto/shardstream/v1"
)

// draft is the next state while a command builds it. A draft copies each part
// before changing it, and never writes to the previous state. Apply discards
// the draft of a refused command.
type draft struct {
	State
	now     int64             // the cluster's time after this command, Unix ms
	mayJump bool              // the command may record a gap or turn the time back; see time.go
	edited  map[uint64]*entry // entries that this draft owns; nothing may depend on their order, which is random
	nameTxn *iradix.Txn
	ownInfo bool   // this draft has already copied cluster
	before  *State // the state before the command
}

func newDraft(s *State, index uint64, c *pb.Command) *draft {
	d := &draft{State: *s, before: s}
	d.index = index
	d.setTime(c)
	return d
}

func (d *draft) finish() *State {
	if d.cluster.GetNowMs() != d.now {
		d.editCluster().NowMs = d.now
	}
	if d.nameTxn != nil {
		d.names = d.nameTxn.Commit()
	}
	for id, e := range d.edited {
		d.counts.add(d.before.Stream(id), -1)
		d.counts.add(e.stream, 1)
	}
	s := d.State
	return &s
}

// editCluster returns the draft's own copy of the ClusterInfo, which the caller
// may change.
func (d *draft) editCluster() *pb.ClusterInfo {
	if d.ownInfo {
		return d.cluster
	}
	c := d.cluster
	d.ownInfo = true
	d.cluster = &pb.ClusterInfo{
		Id: c.GetId(), FormatVersion: c.GetFormatVersion(), TokenKey: c.GetTokenKey(), NowMs: c.GetNowMs(),
		NextStreamId: c.GetNextStreamId(), NextReplicaId: c.GetNextReplicaId(),
		AccountId: c.GetAccountId(), Limits: c.GetLimits(), RebalancingSinceMs: c.GetRebalancingSinceMs(),
		Commitment: c.GetCommitment(), GapsMs: c.GetGapsMs(), LatestMs: c.GetLatestMs(), Quotas: c.GetQuotas(),
		OriginId: c.GetOriginId(), RefoundedMs: c.GetRefoundedMs(), Archive: c.GetArchive(),
		Backups: c.GetBackups(), LatestBackup: c.GetLatestBackup(), RestoredFrom: c.GetRestoredFrom(), Grouping: c.GetGrouping(),
		DeliveriesWait: c.GetDeliveriesWait(),
	}
	return d.cluster
}

// editStream returns a copy of the stream that the caller may change. Use
// editShard to change its shards.
func (d *draft) editStream(id uint64) *pb.Stream {
	e := d.edit(d.entry(id))
	e.stream = copyStream(e.stream)
	return e.stream
}

// editShard raises a shard's version and returns a copy that the caller may
// change.
func (d *draft) editShard(id uint64, number uint32) *pb.Shard {
	sh := copyShard(d.Shard(id, number))
	sh.Version++
	d.putShard(sh)
	return sh
}

// putShard replaces the shard that has the same number.
func (d *draft) putShard(sh *pb.Shard) {
	e := d.editShards(sh.GetStreamId())
	i, _ := ShardIndex(e.shards, sh.GetNumber())
	e.shards[i] = sh
}

// editShards returns a stream's entry with a list of shards that the caller may change.
func (d *draft) editShards(id uint64) *entry {
	e := d.edit(d.entry(id))
	if sameList(e.shards, d.before.Shards(id)) {
		e.shards = slices.Clone(e.shards)
	}
	return e
}

// sameList reports whether a and b are the same elements in memory.
func sameList[T any](a, b []T) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }

// edit returns the draft's own copy of an entry. The copy still shares its stream and its list of shards.
func (d *draft) edit(e *entry) *entry {
	id := e.stream.GetId()
	if own := d.edited[id]; own != nil {
		return own
	}
	own := &entry{stream: e.stream, shards: e.shards, open: e.open}
	d.put(own)
	return own
}

// put adds or replaces an entry. No earlier state may refer to e.
func (d *draft) put(e *entry) {
	id := e.stream.GetId()
	d.table = d.table.with(id, e, d.before.table)
	if d.edited == nil {
		d.edited = make(map[uint64]*entry)
	}
	d.edited[id] = e
}

func (d *draft) remove(id uint64) {
	if e := d.entry(id); e != nil {
		d.open -= e.open
		d.counts.add(d.before.Stream(id), -1)
		d.ownNames().Delete([]byte(e.stream.GetName()))
		d.table = d.table.with(id, nil, d.before.table)
		delete(d.edited, id)
	}
}

func (d *draft) ownNames() *iradix.Txn {
	if d.nameTxn == nil {
		d.nameTxn = d.names.Txn()
	}
	return d.nameTxn
}

// copyStream returns a shallow copy. To change its tags or lists, replace them.
func copyStream(s *pb.Stream) *pb.Stream {
	c := &pb.Stream{
		Id: s.GetId(), Name: s.GetName(), Status: s.GetStatus(), Mode: s.GetMode(), CreatedMs: s.GetCreatedMs(),
		RetentionHours: s.GetRetentionHours(), Tags: s.GetTags(), MaxRecordKib: s.GetMaxRecordKib(),
		NextShardNumber: s.GetNextShardNumber(), TransitionAfterMs: s.GetTransitionAfterMs(), Reshard: s.GetReshard(),
		Consumers: s.GetConsumers(), NextConsumerMs: s.GetNextConsumerMs(), Policy: s.GetPolicy(), Queue: s.GetQueue(),
		ShardMetrics: s.GetShardMetrics(), DataKeys: s.GetDataKeys(), DataKey: s.GetDataKey(), WarmMibps: s.GetWarmMibps(),
		AutoDistribution: s.GetAutoDistribution(), AutoEndedMs: s.GetAutoEndedMs(), LeaseStore: s.GetLeaseStore(),
		ModeChangesMs: s.GetModeChangesMs(), CountChangesMs: s.GetCountChangesMs(),
		EncryptionStartsMs: s.GetEncryptionStartsMs(), EncryptionStopsMs: s.GetEncryptionStopsMs(),
		DemandPeaks: s.GetDemandPeaks(), ExpiredBeforeMs: s.GetExpiredBeforeMs(),
		Protected: s.GetProtected(), Deletion: s.GetDeletion(), ForgottenMs: s.GetForgottenMs(),
		Compression: s.GetCompression(), Mirror: s.GetMirror(),
		TrimmedBeforeMs: s.GetTrimmedBeforeMs(), MaxBytes: s.GetMaxBytes(), FencedMs: s.GetFencedMs(), LastTrim: s.GetLastTrim(),
		ConsumersStoppedMs: s.GetConsumersStoppedMs(), FencedWithAll: s.GetFencedWithAll(), Restore: s.GetRestore(),
	}
	for _, k := range kinds {
		k.store.share(s, c)
	}
	return c
}

// copyShard returns a shallow copy. To change its lists, replace them.
// proto.Clone would take tens of milliseconds for 10,000 shards.
func copyShard(s *pb.Shard) *pb.Shard {
	return &pb.Shard{
		StreamId: s.GetStreamId(), Number: s.GetNumber(), Range: s.GetRange(), Parents: s.GetParents(),
		State: s.GetState(), FinalOffset: s.GetFinalOffset(), CreatedMs: s.GetCreatedMs(), ClosedMs: s.GetClosedMs(),
		ReplicationFactor: s.GetReplicationFactor(), MinInSync: s.GetMinInSync(), Replicas: s.GetReplicas(),
		Leader: s.GetLeader(), Epoch: s.GetEpoch(), InSync: s.GetInSync(), Version: s.GetVersion(),
		Recoveries: s.GetRecoveries(), Sealed: s.GetSealed(), LastArrivalMs: s.GetLastArrivalMs(), LastInSync: s.GetLastInSync(),
		LastCopies: s.GetLastCopies(), Mirrored: s.GetMirrored(), SourceEnd: s.GetSourceEnd(), RenewedS: s.GetRenewedS(),
		Archive: s.GetArchive(), Forgotten: s.GetForgotten(), Spare: s.GetSpare(), Promoted: s.GetPromoted(), Trimmed: s.GetTrimmed(),
	}
}

// clearReplicas leaves a shard without replicas, and so without an in-sync set or a leader. The
// shard must come from editShard.
func clearReplicas(sh *pb.Shard) {
	sh.Replicas, sh.Leader = nil, 0
	sh.InSync, sh.Spare = nil, 0
}

// setReplica sets the state of the i-th replica. The shard must come from
// editShard.
func setReplica(sh *pb.Shard, i int, to pb.ReplicaState) {
	old := sh.GetReplicas()[i]
	sh.Replicas = slices.Clone(sh.GetReplicas())
	sh.Replicas[i] = &pb.Replica{Id: old.GetId(), NodeId: old.GetNodeId(), State: to}
}
