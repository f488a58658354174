package controller

import (
	"slices"

	"shardstream/broker/link"
	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// regroupsPerNode replaces addsPerNode for the moves that no operator has asked for.
const regroupsPerNode = 4

// moveShards starts moves of shards between brokers. It only adds replicas; finishMove drops the old ones.
// Shards move into groups by themselves. They move to emptier groups only during a rebalance.
func (p *planner) moveShards() {
	switch {
	case p.rebalancing():
		p.startMoves(addsPerNode, func(*pb.Shard) bool { return true })
		if p.copying() == 0 && !p.awaitsBroker() && len(p.commands()) == 0 {
			p.urgent = append(p.urgent, &pb.Command{Op: &pb.Command_Rebalance{Rebalance: &pb.Rebalance{End: true, SinceMs: p.state.Cluster().GetRebalancingSinceMs()}}})
		}
	case len(p.groups) > 1 && slices.ContainsFunc(p.steady, p.regroups) && p.mayRegroup():
		p.startMoves(regroupsPerNode, p.regroups)
	}
}

// regroups reports whether a shard is in no group, and should move to one.
func (p *planner) regroups(shard *pb.Shard) bool {
	return !metadata.InGroup(shard, p.groups) && metadata.Regroups(p.state.Stream(shard.StreamId), shard)
}

// mayRegroup reports whether the groups are stored, nothing is being repaired, and all brokers have been
// well for some time. That time lets an operator finish an update, or add more brokers, before shards move.
func (p *planner) mayRegroup() bool {
	if p.state.Cluster().GetGrouping() == nil || p.grouping != nil || p.halted() || len(p.places) > 0 {
		return false
	}
	calm := min(p.view.replaceAfter, defaultReplaceAfter)
	wait := int64(0)
	for node, b := range p.brokers {
		switch {
		case b.State == pb.BrokerState_BROKER_STATE_GONE:
		case b.State != pb.BrokerState_BROKER_STATE_LIVE, b.Maintenance, p.givenUp[node], p.view.health[node] != link.Health{}:
			return false
		default:
			wait = max(wait, (calm - unchanged(p.state, b, p.view.nowMs)).Milliseconds())
		}
	}
	return p.dueOrSchedule(p.view.nowMs + wait)
}

// startMoves adds the replicas for the next moves of those shards that need no other change, and for which
// may returns true.
func (p *planner) startMoves(perNode int, may func(*pb.Shard) bool) {
	movable := make(map[stream.ShardID]*pb.Shard)
	for _, shard := range p.steady {
		// A replica on a full disk can't catch up, and the move relieves that disk.
		if may(shard) && canCatchUp(p.state, shard) && !slices.ContainsFunc(shard.Replicas, func(r *pb.Replica) bool { return !p.healthy(shard, r) && !p.full(r.NodeId) }) {
			movable[metadata.ShardID(shard)] = shard
		}
	}
	brokers, underway := p.targets()
	moving := make(map[stream.ShardID]bool)
	for _, place := range p.mover().Moves(p.rebalancing(), func(id stream.ShardID) bool { return movable[id] != nil },
		brokers, underway, placement.Limits{Total: itemsPerCommand - len(p.places) - placement.GroupSize, PerBroker: perNode}) {
		p.addReplica(movable[place.Shard], place.Node)
		moving[place.Shard] = true
	}
	// No shard may be in two commands of a plan.
	p.balanceMoves = slices.DeleteFunc(p.balanceMoves, func(m *pb.ReplicaChange) bool {
		return moving[stream.ShardID{Stream: stream.StreamID(m.StreamId), Number: m.Shard}]
	})
}

// mover returns the plan's Mover. Only a plan that has something to move pays for it.
func (p *planner) mover() *placement.Mover {
	if p.shardMover != nil {
		return p.shardMover
	}
	var shards []placement.Shard
	for _, s := range p.state.Streams() {
		if s.Status == pb.StreamStatus_STREAM_STATUS_DELETING {
			continue
		}
		for _, shard := range p.state.Shards(s.Id) {
			if len(shard.Replicas) == 0 {
				continue
			}
			placed := placement.Shard{ID: metadata.ShardID(shard), Factor: int(shard.ReplicationFactor), Replicas: make([]placement.Replica, len(shard.Replicas))}
			for i, r := range shard.Replicas {
				placed.Replicas[i] = placement.Replica{Node: stream.NodeID(r.NodeId), Lost: !p.staysIn(shard, r)}
			}
			shards = append(shards, placed)
		}
	}
	p.shardMover = placement.NewMover(shards, p.groups)
	return p.shardMover
}

// finishMove plans the next step of a shard that has replicas in a whole group and elsewhere. It waits
// until the group's replicas are in sync, and then drops the others. It returns false for other
// shards, and if the move can't finish.
func (p *planner) finishMove(shard *pb.Shard) bool {
	if len(shard.Replicas) <= int(shard.ReplicationFactor) || len(p.groups) < 2 || p.state.HasHole(shard) {
		return false
	}
	home := p.mover().Home(metadata.ShardID(shard))
	if home == nil {
		return false
	}
	var leaving []*pb.Replica
	waits := false
	for _, r := range shard.Replicas {
		switch {
		case !slices.Contains(home, stream.NodeID(r.NodeId)) || !p.stays(r):
			leaving = append(leaving, r)
		case p.healthy(shard, r) && !(isAdded(shard, r) && p.full(r.NodeId)):
		case p.full(r.NodeId) && !(isAdded(shard, r) && p.rebalancing()): // a rebalance waits for room
			if !p.rebalancing() && !p.halted() && p.state.AllHave(metadata.FeatureCopies) {
				p.storeGroups(r.NodeId)
			}
			return false
		default:
			waits = true
		}
	}
	switch {
	case waits: // but a drain does not wait for more replicas than the shard needs
		return !slices.ContainsFunc(leaving, func(r *pb.Replica) bool { return !p.stays(r) }) || metadata.CountReplicas(shard, p.healthy) < int(shard.ReplicationFactor)
	case !slices.Contains(home, stream.NodeID(metadata.LeaderNode(shard))): // the next plan drops the replicas
		to := p.successor(shard, func(node string) bool { return p.unfit(node) || !slices.Contains(home, stream.NodeID(node)) })
		if to == 0 {
			return false
		}
		p.moves = append(p.moves, change(shard, to))
	default: // the group's three members keep the in-sync set above min-in-sync, even with a spare
		for _, r := range leaving {
			p.replicas[r.NodeId]--
			p.drops = append(p.drops, change(shard, r.Id))
		}
	}
	return true
}
