package link

import (
	"fmt"
	"strings"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// During a rolling upgrade, brokers of two releases work together. An older broker stops for good at a
// command that it does not know, and misapplies a command that has a field it does not know. So nobody
// proposes such a command until all brokers have registered with the feature level that it needs.

// FeatureLevel is the feature level of this release. Package metadata lists the levels.
const FeatureLevel = metadata.FeatureCopies

// CommandName returns a command's name for logs and errors.
func CommandName(c *pb.Command) string {
	name := fmt.Sprintf("%T", c.GetOp())
	return name[strings.LastIndexByte(name, '_')+1:]
}

// AllHave reports whether all brokers of the cluster have a feature level.
func AllHave(state *metadata.State, level uint32) bool {
	for _, b := range state.Brokers() {
		if b.FeatureLevel < level && b.State != pb.BrokerState_BROKER_STATE_GONE {
			return false
		}
	}
	return true
}

// AllWillHave reports whether all brokers will have a feature level when a command is applied. The
// command may register the last broker to reach that level.
func AllWillHave(state *metadata.State, c *pb.Command, level uint32) bool {
	joins := c.GetRegisterBroker().GetBroker()
	for _, b := range state.Brokers() {
		if b.NodeId != joins.GetNodeId() && b.FeatureLevel < level && b.State != pb.BrokerState_BROKER_STATE_GONE {
			return false
		}
	}
	return len(state.Brokers()) > 0 && (joins == nil || joins.FeatureLevel >= level)
}

// CheckFeature returns an error if a broker does not know a command yet. The error's Kind
// is Stale and not Unavailable, because callers would wait after Unavailable, and an update
// takes too long for that.
func CheckFeature(state *metadata.State, c *pb.Command) error {
	newer, level := false, uint32(metadata.FeatureOnDemand)
	switch op := c.GetOp().(type) {
	case *pb.Command_Reshard:
		newer = op.Reshard.GetOnDemand()
	case *pb.Command_AddTags:
		newer = op.AddTags.GetConsumer() != nil
	case *pb.Command_RemoveTags:
		newer = op.RemoveTags.GetConsumer() != nil
	case *pb.Command_RegisterConsumer, *pb.Command_DeregisterConsumer, *pb.Command_AdvanceConsumers, *pb.Command_SetPolicy,
		*pb.Command_UpdateStream, *pb.Command_EndUpdate, *pb.Command_SetCommitment, *pb.Command_NoteDemand:
		newer = true
	case *pb.Command_EnterMaintenance, *pb.Command_LeaveMaintenance, *pb.Command_ProtectStream, *pb.Command_UndeleteStream, *pb.Command_PurgeStream:
		newer, level = true, metadata.FeatureRecovery
	case *pb.Command_JoinArchive, *pb.Command_ArchiveShards:
		newer, level = true, metadata.FeatureChannels
	case *pb.Command_NoteBackup, *pb.Command_StampArchive, *pb.Command_GiveUpChunks:
		newer, level = true, metadata.FeatureCopies
	case *pb.Command_SetQuotas:
		newer, level = true, metadata.FeatureQuotas
	}
	if u := c.GetUpdateStream(); c.GetCreateStream().GetNewQueue() != nil || u.GetSetQueue() != nil || u.GetSetMode().GetWithQueues() {
		newer, level = true, metadata.FeatureQueues
	}
	if _, sets := c.GetUpdateStream().GetChange().(*pb.UpdateStream_AutoDistribution); sets || c.GetCreateStream().GetAutoDistribution() {
		newer, level = true, metadata.FeatureQueues
	}
	if c.GetCreateStream().GetLeaseStore() {
		newer, level = true, metadata.FeatureLeases
	}
	if c.GetCreateChannel() != nil || c.GetChangeChannel() != nil || c.GetAddTags().GetChannelId() != "" || c.GetRemoveTags().GetChannelId() != "" {
		newer, level = true, metadata.FeatureChannels
	}
	if !newer || AllHave(state, level) {
		return nil
	}
	return stream.Errorf(stream.Stale, "broker.propose", "%s is not possible until all brokers run a release that knows it", CommandName(c))
}

// ClearUnknown clears the fields of a command that some brokers do not know yet.
func ClearUnknown(state *metadata.State, c *pb.Command) {
	if r := c.GetRegisterBroker(); r != nil && !AllHave(state, metadata.FeatureExpected) {
		r.ExpectedIncarnation = nil
	}
	if d := c.GetDeleteStream(); d != nil && !AllHave(state, metadata.FeatureRecovery) {
		d.KeepMs = 0
	}
	if a := c.GetArchiveShards(); a != nil && !AllHave(state, metadata.FeatureCopies) {
		for _, change := range a.Changes {
			change.Size = nil
		}
	}
	if ch := c.GetChangeChannel(); ch != nil && !AllHave(state, metadata.FeatureCopies) {
		if r := ch.GetPlan().GetRound(); r != nil {
			r.Id = 0
		}
		if claim := ch.GetClaim(); claim != nil {
			claim.Warning = ""
		}
		if f := ch.GetFinish(); f != nil {
			f.Mark = nil
		}
	}
	if !AllHave(state, metadata.FeatureGaps) {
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
	if AllHave(state, metadata.FeatureOnDemand) {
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
