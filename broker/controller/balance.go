package controller

import (
	"slices"

	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// balance moves leaderships of shards that need no other change. Each move gives the shard a new
// epoch, which delays its puts for a moment. So, except during a rebalance, balance runs seldom (see
// balanceEvery), and only moves leaderships to brokers that have been up for some time.
func (p *planner) balance() {
	if !p.view.balance {
		return
	}
	n := 0
	for _, shard := range p.steady {
		n += len(shard.Replicas)
	}
	shards, replicas := make([]placement.Shard, 0, len(p.steady)), make([]placement.Replica, 0, n)
	for _, shard := range p.steady {
		first := len(replicas)
		for _, r := range shard.Replicas {
			leads := r.Id == shard.Leader
			replicas = append(replicas, placement.Replica{
				Node: stream.NodeID(r.NodeId), Leader: leads, Lost: !p.stays(r),
				// A broker keeps its leaderships even if it is not eligible for more.
				Able: p.healthy(shard, r) && !p.unfit(r.NodeId) && (leads || p.view.eligible[r.NodeId] || p.rebalancing()),
			})
		}
		shards = append(shards, placement.Shard{
			ID: idOf(shard), Factor: int(shard.ReplicationFactor), Replicas: replicas[first:], Closed: shard.State == pb.ShardState_SHARD_STATE_CLOSED,
		})
	}
	leaders := placement.PreferredLeaders
	if p.view.leaders != nil {
		leaders = p.view.leaders
	}
	for _, move := range leaders(shards) {
		shard := p.state.Shard(uint64(move.Shard.Stream), move.Shard.Number)
		for _, r := range shard.Replicas {
			if r.NodeId == string(move.To) && p.healthy(shard, r) {
				p.balanceMoves = append(p.balanceMoves, change(shard, r.Id))
			}
		}
	}
}

// rebalancing reports whether an operator has asked for a rebalance. Leaderships are always
// balanced. Replicas are balanced only on request, because moving them copies data, and the
// operator may prefer the night for that.
func (p *planner) rebalancing() bool { return p.state.Cluster().GetRebalancingSinceMs() != 0 }

// spread moves replicas to brokers that have fewer replicas during a rebalance. It only adds
// replicas; dropSurplus drops the old ones when the new ones are in sync. If nothing is left to do,
// spread ends the rebalance.
func (p *planner) spread() {
	if !p.rebalancing() {
		return
	}
	steady := make(map[stream.ShardID]*pb.Shard, len(p.steady))
	for _, shard := range p.steady {
		steady[idOf(shard)] = shard
	}
	var shards []placement.Shard
	for _, st := range p.changeable {
		for _, shard := range p.state.Shards(st.Id) {
			s := placement.Shard{ID: idOf(shard), Factor: int(shard.ReplicationFactor)}
			for _, r := range shard.Replicas {
				s.Replicas = append(s.Replicas, placement.Replica{
					Node: stream.NodeID(r.NodeId), Leader: r.Id == shard.Leader, Lost: !p.stays(r),
					Able: steady[s.ID] != nil && (p.healthy(shard, r) || p.full(r.NodeId)),
				})
			}
			shards = append(shards, s)
		}
	}
	brokers, underway := p.targets()
	for _, b := range p.state.Brokers() {
		if node := stream.NodeID(b.NodeId); p.full(b.NodeId) { // a full broker counts as busy, so it only gives replicas away
			brokers, underway[node] = append(brokers, placement.Broker{Node: node, Zone: b.Zone}), addsPerNode
		}
	}
	places := placement.Spread(shards, brokers, underway, placement.Limits{Total: itemsPerCommand, PerBroker: addsPerNode})
	moving := make(map[stream.ShardID]bool, len(places))
	for _, place := range places {
		shard := steady[place.Shard]
		moving[place.Shard] = true
		p.places = append(p.places, &pb.ReplicaPlace{StreamId: shard.StreamId, Shard: shard.Number, Version: shard.Version, NodeId: string(place.Node)})
	}
	// No shard may be in two commands of a plan.
	p.balanceMoves = slices.DeleteFunc(p.balanceMoves, func(m *pb.ReplicaChange) bool {
		return moving[stream.ShardID{Stream: stream.StreamID(m.StreamId), Number: m.Shard}]
	})
	if p.copying() == 0 && !p.awaitsBroker() && len(p.urgent)+len(p.moves)+len(p.unformedDrops)+len(p.factors)+len(p.places)+len(p.drops)+len(p.balanceMoves) == 0 {
		p.urgent = append(p.urgent, &pb.Command{Op: &pb.Command_Rebalance{Rebalance: &pb.Rebalance{End: true, SinceMs: p.state.Cluster().GetRebalancingSinceMs()}}})
	}
}

// awaitsBroker reports whether a broker is down that will probably return soon. Until then,
// its shards can't move, and it can't get its share.
func (p *planner) awaitsBroker() bool {
	return slices.ContainsFunc(p.state.Brokers(), func(b *pb.Broker) bool { return expectedBack(b) && !p.givenUp[b.NodeId] })
}

// full reports whether a broker is live and its disk is full. Its replicas can't catch up.
func (p *planner) full(node string) bool {
	return p.view.health[node].Full && p.brokers[node].GetState() == pb.BrokerState_BROKER_STATE_LIVE
}

// copying returns how many replicas on live brokers are catching up, except those on full disks.
func (p *planner) copying() (n int) {
	for node, replicas := range p.catchingUp {
		if !p.full(node) {
			n += replicas
		}
	}
	return n
}
