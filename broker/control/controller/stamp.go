package controller

import (
	"slices"
	"time"

	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
)

const (
	defaultReplicationFactor = placement.GroupSize
	// maxTransitionDelay is the longest time for which a caller can keep a stream in
	// CREATING, UPDATING or DELETING.
	maxTransitionDelay = time.Minute
	// maxAssignment is the longest time for which a gateway can take a channel's round.
	maxAssignment = 10 * time.Minute
)

// stampCommand adds what only the raft leader can decide: the time, and the brokers of new shards.
// Applying a command must produce the same result on all nodes, so the state machine can't choose
// these values.
func stampCommand(state *metadata.State, loads *loadCounter, nowMs int64, c *pb.Command) {
	c.TimeMs, c.TimeMayJump = nowMs, len(state.Brokers()) > 0
	latest := nowMs + maxTransitionDelay.Milliseconds()
	switch op := c.GetOp().(type) {
	case *pb.Command_CreateStream:
		op.CreateStream.Placement = nil
		if !state.RefusesStream(c) { // a placement can take megabytes, and would stay in raft's log
			op.CreateStream.Placement = placeShards(state, loads, int(op.CreateStream.ShardCount), nil)
		}
		op.CreateStream.TransitionAfterMs = min(op.CreateStream.TransitionAfterMs, latest)
	case *pb.Command_Reshard:
		op.Reshard.EqualRanges = op.Reshard.Kind == pb.ReshardKind_RESHARD_KIND_COUNT
		op.Reshard.Placement = placeShards(state, loads, state.ReshardChildren(op.Reshard), state.Shards(op.Reshard.StreamId))
		op.Reshard.TransitionAfterMs = min(op.Reshard.TransitionAfterMs, latest)
	case *pb.Command_BeginRestore:
		op.BeginRestore.Placement = placeShards(state, loads, metadata.ShardsToPlace(op.BeginRestore), nil)
	case *pb.Command_EndRestore:
		op.EndRestore.Placement = placeShards(state, loads, len(op.EndRestore.Ledgers), nil)
	case *pb.Command_DeleteStream:
		op.DeleteStream.TransitionAfterMs = min(op.DeleteStream.TransitionAfterMs, latest)
	case *pb.Command_SetRetention:
		op.SetRetention.TransitionAfterMs = min(op.SetRetention.TransitionAfterMs, latest)
	case *pb.Command_UpdateStream:
		op.UpdateStream.TransitionAfterMs = min(op.UpdateStream.TransitionAfterMs, latest)
	case *pb.Command_RegisterConsumer:
		op.RegisterConsumer.TransitionAfterMs = min(op.RegisterConsumer.TransitionAfterMs, latest)
	case *pb.Command_DeregisterConsumer:
		op.DeregisterConsumer.TransitionAfterMs = min(op.DeregisterConsumer.TransitionAfterMs, latest)
	default:
		metadata.LimitDeliveryTimes(c, metadata.TimeLimits{TransitionMs: latest, ClaimMs: nowMs + maxAssignment.Milliseconds()})
	}
}

// placeShards returns the brokers that get the replicas of each new shard of a stream with these existing
// shards. It returns nil if fewer than two brokers are live and another is expected back. The metadata
// then refuses the command. Otherwise the shards would acknowledge records that only one disk has (I1).
func placeShards(state *metadata.State, loads *loadCounter, shards int, existing []*pb.Shard) []*pb.ReplicaNodes {
	brokers := loads.liveBrokers(state)
	if len(brokers) < 2 && slices.ContainsFunc(state.Brokers(), expectedBack) {
		return nil
	}
	var open []placement.Group
	for _, shard := range existing {
		if shard.State == pb.ShardState_SHARD_STATE_OPEN {
			open = append(open, metadata.GroupOf(shard))
		}
	}
	// While a broker is down, these groups differ from the stored ones. The shards later move to those.
	placer := placement.NewPlacer(placement.Groups(metadata.Groups(state.Cluster()), brokers), brokers)
	placer.Space = loads.space.Load()
	// The leaders of a large group never gather, so these shards would move at once.
	placer.SpreadLeaders = loads.spreadLeaders.Load() || shards > placement.MaxGathered*max(1, len(brokers)/placement.GroupSize)
	var nodes []*pb.ReplicaNodes
	for _, chosen := range placer.Place(shards, open) {
		nodes = append(nodes, &pb.ReplicaNodes{NodeIds: metadata.NodeIDs(chosen)})
	}
	return nodes
}

// expectedBack reports whether a broker is down or stopping, and no operator has drained it.
func expectedBack(b *pb.Broker) bool {
	return !b.Draining && (b.State == pb.BrokerState_BROKER_STATE_FENCED || b.State == pb.BrokerState_BROKER_STATE_STOPPING)
}
