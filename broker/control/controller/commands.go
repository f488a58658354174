package controller

import (
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file builds the controller's commands, and says who may propose which command.

func stopCommand(b *pb.Broker) *pb.Command {
	return &pb.Command{Op: &pb.Command_StopBroker{StopBroker: &pb.StopBroker{NodeId: b.NodeId, Incarnation: b.Incarnation}}}
}

func fenceCommand(d decision) *pb.Command {
	return &pb.Command{Op: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{NodeId: d.node, Incarnation: d.incarnation, Reason: d.reason}}}
}

func unfenceCommand(d decision) *pb.Command {
	return &pb.Command{Op: &pb.Command_UnfenceBroker{UnfenceBroker: &pb.UnfenceBroker{NodeId: d.node, Incarnation: d.incarnation}}}
}

func removeCommand(id uint64) *pb.Command {
	return &pb.Command{Op: &pb.Command_RemoveStream{RemoveStream: &pb.RemoveStream{StreamId: id}}}
}

func purgeCommand(id uint64) *pb.Command {
	return &pb.Command{Op: &pb.Command_PurgeStream{PurgeStream: &pb.PurgeStream{StreamId: id, IfDue: true}}}
}

func moveCommand(moves []*pb.ReplicaChange) *pb.Command {
	return &pb.Command{Op: &pb.Command_MoveLeaders{MoveLeaders: &pb.MoveLeaders{Moves: moves}}}
}

func dropCommand(replicas []*pb.ReplicaChange) *pb.Command {
	return &pb.Command{Op: &pb.Command_DropReplicas{DropReplicas: &pb.DropReplicas{Replicas: replicas}}}
}

func factorCommand(changes []*pb.FactorChange) *pb.Command {
	return &pb.Command{Op: &pb.Command_SetFactors{SetFactors: &pb.SetFactors{Changes: changes}}}
}

func addCommand(places []*pb.ReplicaPlace) *pb.Command {
	return &pb.Command{Op: &pb.Command_AddReplicas{AddReplicas: &pb.AddReplicas{Places: places}}}
}

// ForCallers reports whether callers of the Kinesis API or operators may propose a command.
// All other commands come from brokers.
func ForCallers(c *pb.Command) bool {
	switch o := c.GetOp().(type) {
	case *pb.Command_CreateStream, *pb.Command_DeleteStream, *pb.Command_UpdateStream, *pb.Command_FenceStream,
		*pb.Command_SetRetention, *pb.Command_SetPolicy, *pb.Command_SetCompression, *pb.Command_SetMaxSize,
		*pb.Command_AddTags, *pb.Command_RemoveTags, *pb.Command_RegisterConsumer, *pb.Command_DeregisterConsumer,
		*pb.Command_SetCommitment, *pb.Command_SetQuotas, *pb.Command_NoteBackup, *pb.Command_FollowSource:
		return true
	case *pb.Command_TrimStream:
		return o.TrimStream.GetForMaxBytes() == 0 // such a trim ignores the stream's protection
	case *pb.Command_Reshard:
		return !o.Reshard.GetOnDemand()
	}
	return metadata.IsDeliveryCommand(c) || ForOperators(c)
}

// ForOperators reports whether a command needs an operator's certificate.
func ForOperators(c *pb.Command) bool {
	switch o := c.GetOp().(type) {
	case *pb.Command_DrainBroker, *pb.Command_UndrainBroker, *pb.Command_Rebalance,
		*pb.Command_EnterMaintenance, *pb.Command_LeaveMaintenance, *pb.Command_FinishUpgrade,
		*pb.Command_RecoverShard, *pb.Command_GiveUpChunks, *pb.Command_ReleaseCopy,
		*pb.Command_ProtectStream, *pb.Command_UndeleteStream, *pb.Command_PurgeStream,
		*pb.Command_BeginRestore, *pb.Command_EndRestore, *pb.Command_ResumeStream:
		return true
	case *pb.Command_RemoveBroker:
		return !o.RemoveBroker.GetForget()
	}
	return false
}

// checkProposal returns an error if a broker may not propose a command. A broker may forward
// callers' commands, and propose InitCluster, AcceptLoss and commands about itself.
func (c *controller) checkProposal(node string, cmd *pb.Command) error {
	const op = "broker.Submit"
	about := "" // the node that the command concerns
	switch o := cmd.GetOp().(type) {
	case *pb.Command_RegisterBroker:
		about = o.RegisterBroker.GetBroker().GetNodeId()
		if err := c.checkName(about, o.RegisterBroker.GetBroker().GetDiskId()); err != nil {
			return err
		}
	case *pb.Command_ReplicasCreated:
		about = o.ReplicasCreated.GetNodeId()
	case *pb.Command_MarkSuspect:
		about = o.MarkSuspect.GetNodeId()
	case *pb.Command_AlterInSync:
		about = o.AlterInSync.GetNodeId()
	case *pb.Command_KeepCopy:
		about = o.KeepCopy.GetCopy().GetNodeId()
	case *pb.Command_SealShards:
		about = o.SealShards.GetNodeId()
	case *pb.Command_JoinArchive:
		about = o.JoinArchive.GetNodeId()
	case *pb.Command_ArchiveShards:
		about = o.ArchiveShards.GetNodeId()
	case *pb.Command_StampArchive:
		about = o.StampArchive.GetStamp().GetNodeId()
	case *pb.Command_StopBroker:
		about = o.StopBroker.GetNodeId()
	case *pb.Command_AcceptLoss: // an operator accepts damage on the broker's disk
		return nil
	case *pb.Command_InitCluster: // any founder may propose this command
		if id := c.control.ClusterID(); o.InitCluster.GetClusterId() != id {
			return stream.Errorf(stream.Invalid, op, "this is cluster %s, not %s", id, o.InitCluster.GetClusterId())
		}
		return nil
	default:
		if ForCallers(cmd) {
			return nil
		}
		return stream.Errorf(stream.Invalid, op, "command %s is not for brokers to propose", metadata.CommandName(cmd))
	}
	if about != node {
		return stream.Errorf(stream.Invalid, op, "node %s may not propose this command for node %q", node, about)
	}
	return nil
}
