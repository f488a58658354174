package metadata

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// An operator can restore one stream from a backup. Its shards take copies as those of a mirror do, but the stream and its
// shards stay CREATING, so no client sees them. One command then closes or promotes all shards. This file applies the commands.
//
// A stream's deliveries are the consumers that the cluster runs for it; see delivery.go. They return paused.
//
// In a BeginRestore, a shard has a SourceEnd (its ending sequence number) if it was closed in the backup, and its FinalOffset is
// the number of records to restore. stream_restore_plan.go builds the commands.

// IsRestoring reports whether a stream still lacks records of its backup.
func IsRestoring(s *pb.Stream) bool { return s.GetRestore() != nil && s.GetRestore().GetEndedMs() == 0 }

// PausedAfterRestore reports whether the deliveries of a restored stream wait for an operator.
func PausedAfterRestore(s *pb.Stream) bool { return s.GetRestore().GetPaused() }

// RestoresSame reports whether two restores copy the same records.
func RestoresSame(a, b *pb.StreamRestore) bool {
	return proto.Equal(a.GetFrom(), b.GetFrom()) && a.GetStreamId() == b.GetStreamId() && a.GetRecords() == b.GetRecords()
}

// ShardsToPlace returns how many placements a BeginRestore needs.
func ShardsToPlace(c *pb.BeginRestore) (n int) {
	for _, sh := range c.GetShards() {
		if needsReplicas(sh) {
			n++
		}
	}
	return n
}

// needsReplicas reports whether a shard of a BeginRestore will ever have a record.
func needsReplicas(sh *pb.Shard) bool { return sh.GetSourceEnd() == "" || sh.GetFinalOffset() > 0 }

// beginRestore creates the stream and its shards. A repeat of the command returns the same stream.
func (d *draft) beginRestore(c *pb.BeginRestore) *pb.CommandResult {
	from := c.GetStream()
	old := d.StreamByName(from.GetName())
	if IsRestoring(old) && !IsDeleted(old) && RestoresSame(old.GetRestore(), from.GetRestore()) {
		return &pb.CommandResult{StreamId: old.GetId()}
	}
	if res := d.checkRestore(c); res != nil {
		return res
	}
	s := restoredSettings(from)
	s.Id, s.Status = d.cluster.GetNextStreamId(), pb.StreamStatus_STREAM_STATUS_CREATING
	s.Restore.BeganMs, s.Restore.EndedMs = d.now, 0
	s.Restore.Paused = false
	if d.checkWarm(s.GetMode()) != nil {
		s.WarmMibps = 0
	}
	d.editCluster().NextStreamId++

	var shards []*pb.Shard
	placement := c.GetPlacement()
	for _, old := range c.GetShards() {
		sh := restoredShard(old)
		sh.StreamId = s.GetId()
		sh.State = pb.ShardState_SHARD_STATE_CREATING
		sh.Version = 1
		sh.Mirrored = true
		if needsReplicas(old) {
			d.placeShard(sh, placement[0].GetNodeIds())
			placement = placement[1:]
		}
		shards = append(shards, sh)
	}
	d.noteNumbers(s, shards)
	d.addStream(s, shards)
	return &pb.CommandResult{StreamId: s.GetId()}
}

// restoredSettings returns the fields that a restored stream has from the beginning.
func restoredSettings(s *pb.Stream) *pb.Stream {
	return &pb.Stream{
		Name: s.GetName(), CreatedMs: s.GetCreatedMs(), Tags: s.GetTags(), Policy: s.GetPolicy(),
		RetentionHours: s.GetRetentionHours(), ForgottenMs: s.GetForgottenMs(),
		Mode: s.GetMode(), WarmMibps: s.GetWarmMibps(),
		AutoDistribution: s.GetAutoDistribution(), AutoEndedMs: s.GetAutoEndedMs(),
		MaxRecordKib: s.GetMaxRecordKib(), Compression: s.GetCompression(), ShardMetrics: s.GetShardMetrics(),
		DataKeys: s.GetDataKeys(), DataKey: s.GetDataKey(),
		Restore: proto.CloneOf(s.GetRestore()),
	}
}

// restoredShard returns the fields that determine a shard's hash keys, lineage and sequence numbers.
func restoredShard(sh *pb.Shard) *pb.Shard {
	return &pb.Shard{
		Number: sh.GetNumber(), Range: sh.GetRange(), Parents: sh.GetParents(),
		CreatedMs: sh.GetCreatedMs(), RenewedS: sh.GetRenewedS(), SourceEnd: sh.GetSourceEnd(),
	}
}

// checkRestore applies the rules and quotas of any new stream, and those for a mirror's shards.
func (d *draft) checkRestore(c *pb.BeginRestore) *pb.CommandResult {
	s := c.GetStream()
	if s.GetRestore() == nil || strings.Contains(s.GetName(), "/") {
		return refuse(stream.Invalid, "a restore needs a backup and a stream's name")
	}
	var all []*pb.SourceShard
	for _, sh := range c.GetShards() {
		all = append(all, &pb.SourceShard{
			Number: sh.GetNumber(), Range: sh.GetRange(), Parents: sh.GetParents(), CreatedS: CreatedSecond(sh),
		})
	}
	pieces, res := sourcePieces(all, 0)
	if res != nil {
		return res
	}
	var open []*piece
	for i, p := range pieces {
		if c.GetShards()[i].GetSourceEnd() == "" {
			open = append(open, p)
		}
	}
	creation := &pb.CreateStream{
		Name: s.GetName(), ShardCount: uint32(len(open)), RetentionHours: s.GetRetentionHours(),
		Mode: s.GetMode(), AutoDistribution: s.GetAutoDistribution(),
	}
	return cmp.Or(checkSourceCover(open), d.checkCreation(creation), d.checkPlacement(c.GetPlacement(), ShardsToPlace(c)))
}

// endRestore makes the stream ACTIVE. It opens the shards that were open in the backup, and closes the others.
func (d *draft) endRestore(c *pb.EndRestore) *pb.CommandResult {
	id := c.GetStreamId()
	switch s := d.Stream(id); {
	case s.GetRestore() == nil || IsDeleted(s):
		return refuse(stream.NotFound, "the stream was deleted during its restore")
	case !IsRestoring(s):
		return &pb.CommandResult{StreamId: id}
	case d.now/1000 <= s.GetRestore().GetBeganMs()/1000:
		// An earlier restore under this name may have ended in this second, and has then used the same sequence numbers.
		return refuse(stream.Unavailable, "a restore can't end in the second in which it began")
	}
	if res := cmp.Or(d.checkRestoredShards(id), d.checkPlacement(c.GetPlacement(), len(c.GetLedgers()))); res != nil {
		return res
	}
	if res := d.addRestoredDeliveries(c); res != nil {
		return res
	}
	for _, old := range d.Shards(id) {
		sh := d.editShard(id, old.GetNumber())
		if sh.GetSourceEnd() == "" {
			sh.State = pb.ShardState_SHARD_STATE_OPEN
			d.promoteShard(sh)
			continue
		}
		sh.State = pb.ShardState_SHARD_STATE_CLOSED
		sh.Sealed, sh.FinalOffset = true, c.GetEnds()[sh.GetNumber()]
		sh.ClosedMs = max(d.now, sh.GetCreatedMs())
		sh.LastArrivalMs = sh.GetClosedMs() // an upper bound
	}
	s, from := d.editStream(id), c.GetStream()
	s.Status = pb.StreamStatus_STREAM_STATUS_ACTIVE
	s.Protected = s.GetProtected() || from.GetProtected()
	s.MaxBytes = from.GetMaxBytes()
	s.Consumers, s.NextConsumerMs = from.GetConsumers(), from.GetNextConsumerMs()
	s.DataKeys = retiredAt(s.GetDataKeys(), d.now)
	s.Restore = proto.CloneOf(s.GetRestore())
	s.Restore.EndedMs, s.Restore.Paused = d.now, CountDeliveries(s) > 0
	if PausedAfterRestore(s) {
		s.ConsumersStoppedMs = d.now
	}
	d.recount(d.entry(id))
	return &pb.CommandResult{StreamId: id}
}

// checkRestoredShards refuses the end of a restore if a shard can't take puts yet, or has lost copied records.
func (d *draft) checkRestoredShards(id uint64) *pb.CommandResult {
	for _, sh := range d.Shards(id) {
		name := stream.ShardName(sh.GetNumber())
		if len(sh.GetRecoveries()) > 0 {
			return refuse(stream.Invalid, "%s has lost records during the restore: delete the stream, and restore it again", name)
		}
		if node, waits := awaits(sh); waits && !finished(sh) {
			return refuse(stream.Unavailable, "%s waits for a replica on %s", name, node)
		}
	}
	return nil
}

// retiredAt moves the retirement of data keys to a time, so that they stay as long as the restored records.
func retiredAt(keys []*pb.DataKey, ms int64) []*pb.DataKey {
	keys = slices.Clone(keys)
	for i, k := range keys {
		if k.GetRetiredMs() != 0 {
			keys[i] = proto.CloneOf(k)
			keys[i].RetiredMs = max(ms, k.GetRetiredMs())
		}
	}
	return keys
}

// addRestoredDeliveries gives a stream the deliveries of an EndRestore. They begin a generation that neither the original
// nor an earlier restore has had, because checkpoints and objects with their ids can still exist.
func (d *draft) addRestoredDeliveries(c *pb.EndRestore) *pb.CommandResult {
	taken := d.deliveryNames()
	s := d.editStream(c.GetStreamId())
	for _, k := range kinds {
		k.store.share(c.GetStream(), s)
	}
	s.Ledgers = nil
	for i, from := range c.GetLedgers() {
		if !strings.HasPrefix(from.GetName(), LedgerName("")) || d.StreamByName(from.GetName()) != nil || from.GetQueue() == nil {
			return refuse(stream.Stale, "the ledger %q exists or is not valid", from.GetName())
		}
		d.addRestoredLedger(from, s.GetId(), c.GetPlacement()[i])
	}
	s = d.editStream(s.GetId())
	for _, k := range kinds {
		for _, restored := range k.store.edit(d, s, everyDelivery) {
			if taken[deliveryName{k.Name, restored.id()}] || taken[deliveryName{k.Name, restored.label()}] {
				return refuse(stream.Stale, "%s %q exists", k.Name, restored.label())
			}
			state := restored.state()
			// The backup does not know the generations of earlier restores. The current Unix second is above them.
			state.generation = max(state.generation+1, uint32(d.now/1000))
			restored.setState(state)
		}
	}
	return nil
}

func (d *draft) addRestoredLedger(from *pb.Stream, streamID uint64, nodes *pb.ReplicaNodes) {
	ledger := &pb.Stream{
		Id: d.cluster.GetNextStreamId(), Status: pb.StreamStatus_STREAM_STATUS_CREATING,
		Mode: pb.StreamMode_STREAM_MODE_PROVISIONED, MaxRecordKib: defaultMaxRecordKib, NextShardNumber: 1,
		Name: from.GetName(), CreatedMs: from.GetCreatedMs(), Tags: from.GetTags(), Policy: from.GetPolicy(),
	}
	d.editCluster().NextStreamId++
	sh := &pb.Shard{
		StreamId: ledger.GetId(), State: pb.ShardState_SHARD_STATE_CREATING, CreatedMs: d.now,
		Range: NewHashRange(stream.UniformRanges(1)[0]),
	}
	d.placeShard(sh, nodes.GetNodeIds())
	settings := proto.CloneOf(from.GetQueue())
	settings.StreamId = streamID
	d.attachQueue(ledger, settings)
	d.addStream(ledger, []*pb.Shard{sh})
}

// deliveryName is the id or the label of a delivery. Each is unique among the deliveries of its kind in a cluster.
type deliveryName struct{ kind, name string }

func (s *State) deliveryNames() map[deliveryName]bool {
	names := make(map[deliveryName]bool)
	for e := range s.table.all {
		for _, k := range kinds {
			for _, stored := range k.store.list(e.stream, s.Stream) {
				names[deliveryName{k.Name, stored.id()}] = true
				names[deliveryName{k.Name, stored.label()}] = true
			}
		}
	}
	return names
}

// resumeStream ends the pause of a restored stream's deliveries.
func (d *draft) resumeStream(c *pb.ResumeStream) *pb.CommandResult {
	s, refusal := d.liveStream(c.GetName())
	switch {
	case refusal != nil:
		return refusal
	case !PausedAfterRestore(s):
		return &pb.CommandResult{StreamId: s.GetId()}
	case s.GetFencedMs() != 0: // the fence may have been meant to stop the deliveries too
		return refuse(stream.Invalid, "stream %s is fenced: first run 'shardstream stream unfence %[1]s'", s.GetName())
	}
	s = d.editStream(s.GetId())
	s.Restore = proto.CloneOf(s.GetRestore())
	s.Restore.Paused, s.ConsumersStoppedMs = false, 0
	return &pb.CommandResult{StreamId: s.GetId()}
}
