package controller

import (
	"slices"

	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// leadersPerStep is how many leaderships one plan moves to a broker to balance the cluster. Thousands at once would delay the
// puts of all streams.
const leadersPerStep = 32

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
				Able: p.healthy(shard, r) && !p.unfit(r.NodeId) && (leads || p.mayGainLeaders(r.NodeId)),
			})
		}
		shards = append(shards, placement.Shard{
			ID: metadata.ShardID(shard), Factor: int(shard.ReplicationFactor), Replicas: replicas[first:], Closed: shard.State == pb.ShardState_SHARD_STATE_CLOSED,
		})
	}
	for _, move := range p.view.leaders(shards) {
		p.backlog.leaders[move.To] = append(p.backlog.leaders[move.To], p.shardOf(move.Shard))
	}
	p.continueBalance()
}

// continueBalance makes the next moves of leaderships that balance has chosen. It forgets the move of a shard that has changed
// since, or that this plan changes. The next full plan considers that shard again.
func (p *planner) continueBalance() {
	getsReplica := make(map[*pb.Shard]bool)
	for _, place := range p.places {
		getsReplica[p.state.Shard(place.StreamId, place.Shard)] = true
	}
	moved := make(map[stream.NodeID]int)
	p.backlog.takeLeaders(func(shard *pb.Shard, to stream.NodeID) (waits bool) {
		if moved[to] == leadersPerStep {
			return true
		}
		r := metadata.ReplicaOn(shard, to)
		if r != nil && p.isCurrent(shard) && !getsReplica[shard] && p.healthy(shard, r) {
			p.balanceMoves = append(p.balanceMoves, change(shard, r.Id))
			moved[to]++
		}
		return false
	})
}

// mayGainLeaders reports whether leaderships may move to a broker to balance the cluster. A rebalance does not wait until the
// broker has been up for some time.
func (p *planner) mayGainLeaders(node string) bool {
	return p.view.eligible[node] || (p.rebalancing() && !p.restoring(node))
}

// restoring reports whether a live broker is rebuilding its deduplication tables. As a leader, it would refuse retries.
func (p *planner) restoring(node string) bool {
	return p.view.health[node].Restoring && p.brokers[node].GetState() == pb.BrokerState_BROKER_STATE_LIVE
}

// awaitsRestore reports whether a broker can't get its share of the leaderships yet.
func (p *planner) awaitsRestore() bool {
	return slices.ContainsFunc(p.state.Brokers(), func(b *pb.Broker) bool { return p.restoring(b.NodeId) })
}

// rebalancing reports whether an operator has asked for a rebalance.
func (p *planner) rebalancing() bool {
	return p.view.dryRun || p.state.Cluster().GetRebalancingSinceMs() != 0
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

// isCopying reports whether a replica on a live broker is catching up, except on a full disk.
func (p *planner) isCopying() bool {
	for node := range p.slots {
		if !p.full(node) {
			return true
		}
	}
	return false
}
