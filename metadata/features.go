package metadata

import (
	"fmt"
	"slices"
	"strings"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// During a rolling upgrade, brokers of two releases work together. An older broker stops for good at a
// command that it does not know, and misapplies a command that has a field it does not know. So nobody
// proposes such a command until all brokers have registered with the feature level that it needs.

const (
	// FeatureIncarnation is the feature level from which brokers persist their
	// incarnation and send it with their next registration. For older brokers, the
	// disk id alone decides whether their replicas still exist.
	FeatureIncarnation = 2
	// FeatureOnDemand is the feature level that adds the commands for on-demand scaling, consumers,
	// policies and settings. A broker stops at an unknown command, so the raft leader proposes these
	// commands only once all brokers have this level.
	FeatureOnDemand = 3
	// FeatureExpected is the feature level that adds
	// RegisterBroker.expected_incarnation.
	FeatureExpected = 4
	// FeatureSwapCorrupt is the feature level that adds two rules: dropReplica
	// replaces a damaged replica even at min-in-sync, and acceptLoss refuses shards
	// with several replicas. The rules apply only once all brokers have this level,
	// because the nodes' states would otherwise diverge.
	FeatureSwapCorrupt = FeatureExpected
	// FeatureGaps is the feature level that adds gaps and lets the cluster's
	// time go back.
	FeatureGaps = 5
	// FeatureQuotas is the feature level that adds SetQuotas.
	FeatureQuotas = 6
	// FeatureQueues is the feature level that adds queues and record distribution.
	FeatureQueues = 7
	// FeatureLeases is the feature level that adds the lease store.
	FeatureLeases = 8
	// FeatureRecovery is the feature level that adds the recovery from disasters.
	FeatureRecovery = 9
	// FeatureChannels is the feature level that adds channels and the archive.
	FeatureChannels = 10
	// FeatureCopies is the feature level at which the metadata keeps track of the cluster's backups and of
	// the copies of its archive. It also adds scalings to equal ranges, the lease store's time to live, ForgetShards,
	// a shard's spare, groups of brokers, and event source mappings.
	FeatureCopies = 11
	// FeatureVerdicts is the feature level at which a verdict on a replica ends with its reason.
	FeatureVerdicts = 12
	// FeatureCompression is the feature level that adds compressed batches and chunks.
	FeatureCompression = FeatureVerdicts
	// FeatureMirrors is the feature level that adds mirrors, and batches with origins.
	FeatureMirrors = FeatureVerdicts
	// FeatureMappingQuotas is the feature level from which a tenant's quotas slow its mappings.
	FeatureMappingQuotas = FeatureVerdicts
	// FeatureBackupLevels is the feature level at which a backup command reports the level that it knows.
	FeatureBackupLevels = 13
	// FeatureDiskSpace is the feature level that adds trims, size limits, and groups for disks of different sizes.
	FeatureDiskSpace = FeatureBackupLevels
	// FeatureFailover is the feature level that adds promotions that keep their shards, standby consumers, fences,
	// mirrors that replace a stream, and changes of a mirror's settings.
	FeatureFailover = FeatureBackupLevels
	// FeatureMirrorTrims is the feature level that adds trims by offsets, and with them the trims and size limits of mirrors.
	FeatureMirrorTrims = 14
	// FeatureUndoReplace is the feature level from which a replaced stream remembers its mirror and its consumers' positions.
	FeatureUndoReplace = FeatureMirrorTrims
	// FeatureSiteFence is the feature level that adds fences of all streams, and fences that stop consumers.
	FeatureSiteFence = FeatureMirrorTrims
	// FeatureMarkedReplacements is the feature level from which a mirror remembers that it has replaced a stream.
	FeatureMarkedReplacements = FeatureCarriedPositions
	// FeatureCarriedPositions is the feature level from which the consumers of a replaced stream keep their positions in its mirror.
	FeatureCarriedPositions = 15
	// FeatureRenameReplaced is the feature level from which any replaced stream can come back under another name.
	FeatureRenameReplaced = FeatureCarriedPositions
	// FeatureChannelUpdates is the feature level that adds schema updates and redeliveries of channels.
	FeatureChannelUpdates = 16
)

// FeatureLevel is the feature level of this release.
const FeatureLevel = FeatureChannelUpdates

// CommandName returns a command's name for logs and errors.
func CommandName(c *pb.Command) string {
	name := fmt.Sprintf("%T", c.GetOp())
	return name[strings.LastIndexByte(name, '_')+1:]
}

// BrokerBelowLevel returns a broker that lacks a feature level, or nil if all have it. Removed brokers do not count.
func BrokerBelowLevel(brokers []*pb.Broker, level uint32) *pb.Broker {
	for _, b := range brokers {
		if b.GetFeatureLevel() < level && b.GetState() != pb.BrokerState_BROKER_STATE_GONE {
			return b
		}
	}
	return nil
}

// AllHave reports whether all brokers of the cluster have a feature level.
func (s *State) AllHave(level uint32) bool { return BrokerBelowLevel(s.brokers, level) == nil }

// AllWillHave reports whether all brokers will have a feature level when a command is applied. The
// command may register the last broker to reach that level.
func (s *State) AllWillHave(c *pb.Command, level uint32) bool {
	joins := c.GetRegisterBroker().GetBroker()
	for _, b := range s.brokers {
		if b.NodeId != joins.GetNodeId() && b.FeatureLevel < level && b.State != pb.BrokerState_BROKER_STATE_GONE {
			return false
		}
	}
	return len(s.brokers) > 0 && (joins == nil || joins.FeatureLevel >= level)
}

// CheckFeature returns an error if a broker does not know a command yet. The error's Kind
// is Stale and not Unavailable, because callers would wait after Unavailable, and an update
// takes too long for that.
func (s *State) CheckFeature(c *pb.Command) error {
	level := max(levelOfOp(c), levelOfFields(c), neededLevel(c))
	if level == 0 || s.AllHave(level) {
		return nil
	}
	return stream.Errorf(stream.Stale, "broker.propose", "%s is not possible %s", CommandName(c), UntilUpgraded)
}

// levelOfOp returns the feature level that a command needs because of its type, or 0.
func levelOfOp(c *pb.Command) uint32 {
	switch c.GetOp().(type) {
	case *pb.Command_RegisterConsumer, *pb.Command_DeregisterConsumer, *pb.Command_AdvanceConsumers, *pb.Command_SetPolicy,
		*pb.Command_UpdateStream, *pb.Command_EndUpdate, *pb.Command_SetCommitment, *pb.Command_NoteDemand:
		return FeatureOnDemand
	case *pb.Command_SetQuotas:
		return FeatureQuotas
	case *pb.Command_EnterMaintenance, *pb.Command_LeaveMaintenance, *pb.Command_ProtectStream, *pb.Command_UndeleteStream, *pb.Command_PurgeStream:
		return FeatureRecovery
	case *pb.Command_JoinArchive, *pb.Command_ArchiveShards:
		return FeatureChannels
	case *pb.Command_NoteBackup, *pb.Command_StampArchive, *pb.Command_GiveUpChunks, *pb.Command_ForgetShards, *pb.Command_SetGrouping,
		*pb.Command_PutMapping:
		return FeatureCopies
	case *pb.Command_KeepCopy, *pb.Command_ReleaseCopy:
		return FeatureVerdicts
	case *pb.Command_SetCompression:
		return FeatureCompression
	case *pb.Command_TrimStream, *pb.Command_SetMaxSize:
		return FeatureDiskSpace
	case *pb.Command_FenceStream:
		return FeatureFailover
	case *pb.Command_FinishUpgrade:
		return OldestHeldLevel
	}
	return 0
}

// levelOfFields returns the highest feature level that a command needs because of the fields that it sets, or 0.
// The cases are ordered from the highest level to the lowest.
func levelOfFields(c *pb.Command) uint32 {
	create, update, reshard := c.GetCreateStream(), c.GetUpdateStream(), c.GetReshard()
	addTags, removeTags := c.GetAddTags(), c.GetRemoveTags()
	inSyncChanges := c.GetAlterInSync().GetChanges()
	_, setsDistribution := update.GetChange().(*pb.UpdateStream_AutoDistribution)
	switch {
	case hasCarriedFields(c):
		return FeatureCarriedPositions
	case len(c.GetTrimStream().GetOffsets()) > 0:
		return FeatureMirrorTrims
	case len(create.GetNewMirror().GetPositions()) > 0, c.GetUndeleteStream().GetUndoReplace(), c.GetPurgeStream().GetCaughtUpMirror() != "":
		return FeatureUndoReplace
	case create.GetNewMirror().GetKeepsProtection():
		return FeatureUndoReplace
	case c.GetFenceStream().GetAll(), c.GetFenceStream().GetStopConsumers():
		return FeatureSiteFence
	case hasFailoverFields(c):
		return FeatureFailover
	case len(c.GetSetGrouping().GetGrouping().GetWeights()) > 0:
		return FeatureDiskSpace
	case c.GetNoteBackup().GetOutcome().GetFeatureLevel() != 0:
		return FeatureBackupLevels
	case isForMirror(reshard), len(reshard.GetChildren())+len(reshard.GetSourceEnds()) > 0,
		create.GetNewMirror() != nil, c.GetFollowSource() != nil:
		return FeatureMirrors
	case slices.ContainsFunc(inSyncChanges, func(c *pb.InSyncChange) bool { return c.Successor != 0 || c.Retire != nil }):
		return FeatureVerdicts
	case slices.ContainsFunc(inSyncChanges, func(c *pb.InSyncChange) bool { return c.Spare > 0 || c.Resign }):
		return FeatureCopies
	case c.GetCreateChannel() != nil, c.GetChangeChannel() != nil, addTags.GetChannelId() != "", removeTags.GetChannelId() != "":
		return FeatureChannels
	case create.GetLeaseStore():
		return FeatureLeases
	case create.GetNewQueue() != nil, update.GetSetQueue() != nil, update.GetSetMode().GetWithQueues():
		return FeatureQueues
	case create.GetAutoDistribution(), setsDistribution:
		return FeatureQueues
	case reshard.GetOnDemand(), addTags.GetConsumer() != nil, removeTags.GetConsumer() != nil:
		return FeatureOnDemand
	}
	return 0
}

// hasFailoverFields reports whether a command sets a field that FeatureFailover has added.
func hasFailoverFields(c *pb.Command) bool {
	follow, newMirror := c.GetFollowSource(), c.GetCreateStream().GetNewMirror()
	switch {
	case follow.GetPromote(), follow.GetResumable(), follow.GetUpdate() != nil, len(follow.GetStandbys()) > 0:
		return true
	case newMirror.GetReplaces() != 0, newMirror.GetMirror().GetShardRate() != 0, newMirror.GetMirror().GetCoversRole():
		return true
	}
	return createsStandby(c)
}

// ClearUnknown clears the fields of a command that some brokers do not know yet.
func (s *State) ClearUnknown(c *pb.Command) {
	if r := c.GetRegisterBroker(); r != nil && !s.AllHave(FeatureExpected) {
		r.ExpectedIncarnation = nil
	}
	if f := c.GetFollowSource(); f != nil && !s.AllHave(FeatureFailover) {
		f.Resumable = false
	}
	if d := c.GetDeleteStream(); d != nil && !s.AllHave(FeatureRecovery) {
		d.KeepMs = 0
	}
	if a := c.GetArchiveShards(); a != nil && !s.AllHave(FeatureCopies) {
		for _, change := range a.Changes {
			change.Size = nil
		}
	}
	if ch := c.GetChangeChannel(); ch != nil && !s.AllHave(FeatureCopies) {
		if r := ch.GetPlan().GetRound(); r != nil {
			r.Id = 0
		}
		if assignment := ch.GetClaim(); assignment != nil {
			assignment.Warning = ""
		}
		if f := ch.GetFinish(); f != nil {
			f.Mark = nil
		}
	}
	if !s.AllHave(FeatureGaps) {
		if f := c.GetFenceBroker(); f != nil {
			f.Again = false
		}
		if r := c.GetRebalance(); r != nil {
			r.SinceMs = 0
		}
		if m := c.GetMarkSuspect(); m != nil {
			m.Replicas = withoutRecoveries(m.Replicas)
		}
		if r := c.GetReplicasCreated(); r != nil {
			r.Replicas = withoutRecoveries(r.Replicas)
		}
	}
	if s.AllHave(FeatureOnDemand) {
		return
	}
	switch op := c.GetOp().(type) {
	case *pb.Command_CreateStream:
		op.CreateStream.CreatingLimit, op.CreateStream.WarmMibps = 0, 0
	case *pb.Command_DeleteStream:
		op.DeleteStream.WithConsumers = false // there are no consumers yet
	case *pb.Command_SetRetention:
		op.SetRetention.TransitionAfterMs = 0
	case *pb.Command_Reshard:
		op.Reshard.DailyLimit, op.Reshard.Splits, op.Reshard.Merges = 0, nil, nil
	}
}

// withoutRecoveries returns copies of refs without their recoveries. It does not change
// refs, because the caller may send them again when all brokers know the field.
func withoutRecoveries(refs []*pb.ReplicaRef) []*pb.ReplicaRef {
	var known []*pb.ReplicaRef
	for _, r := range refs {
		known = append(known, &pb.ReplicaRef{StreamId: r.StreamId, Shard: r.Shard, ReplicaId: r.ReplicaId})
	}
	return known
}

// TooOld returns why a broker with this feature level must not join, or "" if
// it may. Once all brokers have a level, the log can contain commands that need
// the level, and an older broker would stop at the first of them.
//
// Brokers below FeatureGaps do not know this rule, so it applies only once all
// brokers have FeatureGaps.
func (s *State) TooOld(node string, level uint32) string {
	if floor := LevelOf(s.brokers); floor < FeatureGaps || level >= floor {
		return ""
	}
	return fmt.Sprintf("broker %q runs an older release than this cluster needs since its update: start it with the release of the other brokers", node)
}
