package metadata

import (
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Apply returns the state after a command, and the command's result. It depends
// only on its arguments. A refused command changes only the index, not even the
// cluster's time.
//
// The command must have passed DecodeCommand. Apply panics on an unknown op,
// because skipping the command would let the nodes' states diverge.
func (s *State) Apply(index uint64, c *pb.Command) (*State, *pb.CommandResult) {
	d := newDraft(s, index, c)
	res := d.apply(c)
	res.Index = index
	if res.GetError() != pb.ErrorKind_ERROR_KIND_NONE {
		same := *s
		same.index = index
		return &same, res
	}
	return d.finish(), res
}

// apply makes the checks that several commands share, and then calls the command's handler.
func (d *draft) apply(c *pb.Command) *pb.CommandResult {
	if init := c.GetInitCluster(); init != nil {
		return d.initCluster(init)
	}
	if d.cluster == nil {
		return refuse(stream.Unavailable, "the cluster is not initialised yet")
	}
	if res := d.checkKind(c); res != nil {
		return res
	}
	if res := d.checkDeleted(c); res != nil {
		return res
	}
	if res := d.checkMirror(c); res != nil {
		return res
	}
	switch op := c.GetOp().(type) {
	case *pb.Command_RegisterBroker:
		return d.registerBroker(op.RegisterBroker)
	case *pb.Command_CreateStream:
		return d.createStream(op.CreateStream)
	case *pb.Command_ReplicasCreated:
		return d.replicasCreated(op.ReplicasCreated)
	case *pb.Command_ActivateStream:
		return d.activateStream(op.ActivateStream)
	case *pb.Command_DeleteStream:
		return d.deleteStream(op.DeleteStream)
	case *pb.Command_RemoveStream:
		return d.removeStream(op.RemoveStream)
	case *pb.Command_ProtectStream:
		return d.protectStream(op.ProtectStream)
	case *pb.Command_FenceStream:
		return d.fenceStream(op.FenceStream)
	case *pb.Command_TrimStream:
		return d.trimStream(op.TrimStream)
	case *pb.Command_SetMaxSize:
		return d.setMaxSize(op.SetMaxSize)
	case *pb.Command_SetCompression:
		return d.setCompression(op.SetCompression)
	case *pb.Command_UndeleteStream:
		return d.undeleteStream(op.UndeleteStream)
	case *pb.Command_PurgeStream:
		return d.purgeStream(op.PurgeStream)
	case *pb.Command_SetRetention:
		return d.setRetention(op.SetRetention)
	case *pb.Command_AddTags:
		return d.addTags(op.AddTags)
	case *pb.Command_RemoveTags:
		return d.removeTags(op.RemoveTags)
	case *pb.Command_MarkSuspect:
		return d.markSuspect(op.MarkSuspect)
	case *pb.Command_AcceptLoss:
		return d.acceptLoss(op.AcceptLoss)
	case *pb.Command_FenceBroker:
		return d.fenceBroker(op.FenceBroker)
	case *pb.Command_UnfenceBroker:
		return d.unfenceBroker(op.UnfenceBroker)
	case *pb.Command_StopBroker:
		return d.stopBroker(op.StopBroker)
	case *pb.Command_AlterInSync:
		return d.alterInSync(op.AlterInSync)
	case *pb.Command_MoveLeaders:
		return d.moveLeaders(op.MoveLeaders)
	case *pb.Command_AddReplicas:
		return d.addReplicas(op.AddReplicas)
	case *pb.Command_DropReplicas:
		return applyItems(op.DropReplicas.GetReplicas(), d.dropReplica)
	case *pb.Command_SetFactors:
		return applyItems(op.SetFactors.GetChanges(), d.setFactor)
	case *pb.Command_NoteFrames:
		return d.noteFrames(op.NoteFrames)
	case *pb.Command_Reshard:
		return d.reshard(op.Reshard)
	case *pb.Command_SealParents:
		return d.sealParents(op.SealParents)
	case *pb.Command_SealShards:
		return d.sealShards(op.SealShards)
	case *pb.Command_ExpireShards:
		return d.expireShards(op.ExpireShards)
	case *pb.Command_ForgetShards:
		return d.forgetShards(op.ForgetShards)
	case *pb.Command_JoinArchive:
		return d.joinArchive(op.JoinArchive)
	case *pb.Command_ArchiveShards:
		return d.archiveShards(op.ArchiveShards)
	case *pb.Command_StampArchive:
		return d.stampArchive(op.StampArchive)
	case *pb.Command_FinishUpgrade:
		return d.finishUpgrade(op.FinishUpgrade)
	case *pb.Command_KeepCopy:
		return d.keepCopy(op.KeepCopy)
	case *pb.Command_ReleaseCopy:
		return d.releaseCopy(op.ReleaseCopy)
	case *pb.Command_GiveUpChunks:
		return d.giveUpChunks(op.GiveUpChunks)
	case *pb.Command_DrainBroker:
		return d.drainBroker(op.DrainBroker)
	case *pb.Command_UndrainBroker:
		return d.undrainBroker(op.UndrainBroker)
	case *pb.Command_EnterMaintenance:
		return d.setMaintenance(op.EnterMaintenance.GetNodeId(), true)
	case *pb.Command_LeaveMaintenance:
		return d.setMaintenance(op.LeaveMaintenance.GetNodeId(), false)
	case *pb.Command_RemoveBroker:
		return d.removeBroker(op.RemoveBroker)
	case *pb.Command_Rebalance:
		// ResumeDeliveries explains why that command has the form of a Rebalance.
		if op.Rebalance.GetSinceMs() == resumeSinceMs {
			return d.resumeDeliveries()
		}
		return d.rebalance(op.Rebalance)
	case *pb.Command_SetGrouping:
		return d.setGrouping(op.SetGrouping)
	case *pb.Command_RecoverShard:
		return d.recoverShard(op.RecoverShard)
	case *pb.Command_RegisterConsumer:
		return d.registerConsumer(op.RegisterConsumer)
	case *pb.Command_DeregisterConsumer:
		return d.deregisterConsumer(op.DeregisterConsumer)
	case *pb.Command_AdvanceConsumers:
		return d.advanceConsumers(op.AdvanceConsumers)
	case *pb.Command_SetPolicy:
		return d.setPolicy(op.SetPolicy)
	case *pb.Command_UpdateStream:
		return d.updateStream(op.UpdateStream)
	case *pb.Command_EndUpdate:
		return d.endUpdate(op.EndUpdate)
	case *pb.Command_SetCommitment:
		return d.setCommitment(op.SetCommitment)
	case *pb.Command_NoteDemand:
		return d.noteDemand(op.NoteDemand)
	case *pb.Command_SetQuotas:
		return d.setQuotas(op.SetQuotas)
	case *pb.Command_NoteBackup:
		return d.noteBackup(op.NoteBackup)
	case *pb.Command_FollowSource:
		return d.followSource(op.FollowSource)
	case *pb.Command_BeginRestore:
		return d.beginRestore(op.BeginRestore)
	case *pb.Command_EndRestore:
		return d.endRestore(op.EndRestore)
	case *pb.Command_ResumeStream:
		return d.resumeStream(op.ResumeStream)
	}
	if owner := ownerOf(c); owner != nil {
		return owner.apply(d, c)
	}
	panic(fmt.Sprintf("metadata: command at index %d has no known op", d.index))
}

// DecodeCommand decodes a raft entry. It fails with Kind Corrupt if the data is
// not a command, or if the command has an op or a field that this release does
// not know. Applying only part of a command would let the nodes' states
// diverge.
func DecodeCommand(data []byte) (*pb.Command, error) {
	const op = "metadata.DecodeCommand"
	c := new(pb.Command)
	if err := proto.Unmarshal(data, c); err != nil {
		return nil, stream.Errorf(stream.Corrupt, op, "%w", err)
	}
	m := c.ProtoReflect()
	field := m.WhichOneof(m.Descriptor().Oneofs().ByName("op"))
	if field == nil {
		return nil, stream.Errorf(stream.Corrupt, op, "the command is unknown to this program: start the broker with a newer release")
	}
	if hasUnknown(m) {
		return nil, stream.Errorf(stream.Corrupt, op, "%s has fields that this program does not know: start the broker with a newer release", field.Name())
	}
	return c, nil
}

// hasUnknown reports whether a message, or a nested message, has a field that this program does not
// know.
func hasUnknown(m protoreflect.Message) bool {
	found := len(m.GetUnknown()) > 0
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil, f.IsMap() && f.MapValue().Message() == nil: // scalars have no fields
		case f.IsMap():
			for _, value := range v.Map().Range {
				found = found || hasUnknown(value.Message())
			}
		case f.IsList():
			for i := range v.List().Len() {
				found = found || hasUnknown(v.List().Get(i).Message())
			}
		default:
			found = found || hasUnknown(v.Message())
		}
		return !found
	})
	return found
}

func refuse(kind stream.Kind, format string, args ...any) *pb.CommandResult {
	return &pb.CommandResult{Error: pb.ErrorKind(kind), Detail: fmt.Sprintf(format, args...)}
}

func wrongState(s *pb.Stream) *pb.CommandResult {
	res := refuse(stream.WrongState, "stream %q is %s", s.GetName(), ClientStatus(s))
	res.Status = ClientStatus(s)
	res.StreamId = s.GetId()
	return res
}

// figures adds the current value and the limit to a refusal, so that the caller can word its own error message.
func figures(res *pb.CommandResult, current, limit uint64) *pb.CommandResult {
	res.Current, res.Limit = current, limit
	return res
}

// applyItems applies the items of a command in their order. A refused item does not fail the command.
func applyItems[T any](items []T, apply func(T) stream.Kind) *pb.CommandResult {
	kinds := make([]pb.ErrorKind, len(items))
	for i, item := range items {
		kinds[i] = pb.ErrorKind(apply(item))
	}
	return &pb.CommandResult{Items: kinds}
}
