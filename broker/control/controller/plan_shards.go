package controller

import (
	"cmp"
	"slices"

	"shardstream/admin/avoided"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file has what a plan decides about one shard. These rules read no other shard, so an incremental plan can apply them too.

// shard plans only the most urgent change that a shard needs.
func (p *planner) shard(shard *pb.Shard) {
	p.examined++
	if shard.State == pb.ShardState_SHARD_STATE_EXPIRED || p.isTouched(shard) {
		return
	}
	if !metadata.IsFormed(shard) {
		p.replaceUnformed(shard)
		return
	}
	if shard.Leader == 0 {
		// Without a leader, there is nothing to copy, and each replica may be needed. But an operator can
		// only recover a shard from a replica, so it needs at least an empty one.
		if p.stayingReplicas(shard) == 0 {
			p.incomplete = append(p.incomplete, shard)
		}
		return
	}
	for _, rule := range shardRules {
		hasPlanned := rule(p, shard)
		if hasPlanned {
			return
		}
	}
	if p.stayingReplicas(shard) < neededReplicas(shard) {
		p.incomplete = append(p.incomplete, shard)
	} else {
		p.steady = append(p.steady, shard)
	}
}

// shardRules are the changes that a shard with a leader can need, the most urgent first. Each rule
// adds its change to the plan if the shard needs it, and reports whether it did.
var shardRules = []func(*planner, *pb.Shard) bool{
	(*planner).moveLeader,
	(*planner).abortCopies,
	(*planner).replaceSuspect,
	(*planner).raiseFactor,
	(*planner).finishMove,
	(*planner).dropSurplus,
}

// isTouched reports whether a command for one of the shard's brokers changes it.
func (p *planner) isTouched(shard *pb.Shard) bool {
	return len(p.touched) > 0 && slices.ContainsFunc(shard.Replicas, func(r *pb.Replica) bool { return p.touched[r.NodeId] })
}

// replaceUnformed drops or replaces a replica that keeps a new shard from forming, because the
// replica is damaged or its broker is down. A shard forms once its first replicas are on their disks.
func (p *planner) replaceUnformed(shard *pb.Shard) {
	var stuck *pb.Replica
	usable := 0
	for _, r := range shard.Replicas {
		switch p.brokers[r.NodeId].GetState() {
		case pb.BrokerState_BROKER_STATE_LIVE, pb.BrokerState_BROKER_STATE_DRAINING, pb.BrokerState_BROKER_STATE_STOPPING:
			switch r.State {
			case pb.ReplicaState_REPLICA_STATE_LOST:
			case pb.ReplicaState_REPLICA_STATE_SUSPECT:
				stuck = r
			default:
				usable++
			}
		default:
			if r.State != pb.ReplicaState_REPLICA_STATE_CREATED {
				stuck = r
			}
		}
	}
	switch {
	case stuck == nil:
	case len(shard.Replicas) <= int(shard.MinInSync) && stuck.State != pb.ReplicaState_REPLICA_STATE_SUSPECT:
		p.incomplete = append(p.incomplete, shard) // the shard must not form on a single disk (I1)
	case usable > 0:
		p.unformedDrops = append(p.unformedDrops, change(shard, stuck.Id))
	default:
		p.incomplete = append(p.incomplete, shard)
	}
}

func change(shard *pb.Shard, replica uint64) *pb.ReplicaChange {
	return &pb.ReplicaChange{StreamId: shard.StreamId, Shard: shard.Number, Version: shard.Version, ReplicaId: replica}
}

// moveLeader moves the shard's leadership if the leader's broker is unfit, and reports whether it
// did. The new leader need not be eligible: any fit broker is better, unless it would refuse retries.
func (p *planner) moveLeader(shard *pb.Shard) bool {
	leader := metadata.LeaderNode(shard)
	if !p.unfit(leader) {
		return false
	}
	to := p.successor(shard, p.unready)
	if to == 0 && p.mustNotLead(leader) {
		to = p.successor(shard, p.mustNotLead) // even a slow or restoring broker is better
	}
	if to == 0 {
		return false
	}
	p.moves = append(p.moves, change(shard, to))
	return true
}

// successor returns the first healthy replica that can take over the shard's leadership,
// 0 if there is none. It skips brokers for which unfit returns true; unfit may be nil.
func (p *planner) successor(shard *pb.Shard, unfit func(node string) bool) uint64 {
	for _, r := range shard.Replicas {
		if r.Id != shard.Leader && p.healthy(shard, r) && (unfit == nil || !unfit(r.NodeId)) {
			return r.Id
		}
	}
	return 0
}

func inSync(shard *pb.Shard, r *pb.Replica) bool { return slices.Contains(shard.InSync, r.Id) }

// canCatchUp reports whether a new replica of a shard can become in sync. The replica needs a
// leader to copy from, and followers can't copy past a hole in the leader's log.
func canCatchUp(state *metadata.State, shard *pb.Shard) bool {
	return shard.Leader != 0 && !state.HasHole(shard)
}

// raiseFactor raises the shard's replication factor when brokers have joined: to three, or to the
// number of live brokers if there are fewer. The factor never falls by itself.
func (p *planner) raiseFactor(shard *pb.Shard) bool {
	want := uint32(min(defaultReplicationFactor, p.live))
	// When an operator has recovered a shard, its in-sync set can be smaller than
	// MinInSync. Until the shard has another replica, the metadata refuses to change its
	// factor.
	if shard.ReplicationFactor >= want || len(shard.InSync) < int(shard.MinInSync) {
		return false
	}
	p.factors = append(p.factors, &pb.FactorChange{
		StreamId: shard.StreamId, Shard: shard.Number, Version: shard.Version, ReplicationFactor: want,
	})
	return true
}

// stays reports whether a replica needs no replacement: it is neither damaged nor leaving, and its
// broker is not drained, removed or given up.
func (p *planner) stays(r *pb.Replica) bool {
	switch r.State {
	case pb.ReplicaState_REPLICA_STATE_LOST, pb.ReplicaState_REPLICA_STATE_LEAVING, pb.ReplicaState_REPLICA_STATE_SUSPECT:
		return false
	}
	return p.brokerStays(r.NodeId)
}

// staysIn reports whether a replica of this shard needs no replacement.
func (p *planner) staysIn(shard *pb.Shard, r *pb.Replica) bool {
	isLive := p.brokers[r.NodeId].GetState() == pb.BrokerState_BROKER_STATE_LIVE
	return p.stays(r) && (isLive || p.canWaitForBrokers(shard))
}

// canWaitForBrokers reports whether a shard keeps its replicas on brokers that are down, until those brokers are given up.
// Two kinds of shards replace such replicas at once. One has a replica on a draining broker, whose drain would have to wait
// as long. The other needs each of its replicas for puts, as a shard does that was created while a broker was down.
func (p *planner) canWaitForBrokers(shard *pb.Shard) bool {
	isBeingDrained := slices.ContainsFunc(shard.Replicas, func(r *pb.Replica) bool { return p.brokers[r.NodeId].GetDraining() })
	needsEachReplica := shard.Leader != 0 && shard.ReplicationFactor <= shard.MinInSync
	return !isBeingDrained && !needsEachReplica
}

// neededReplicas returns how many replicas a shard should have. MinInSync can be above the
// factor if the shard has formed with an additional replica.
func neededReplicas(shard *pb.Shard) int {
	return int(max(shard.ReplicationFactor, shard.MinInSync))
}

// stayingReplicas returns how many replicas of a shard need no replacement.
func (p *planner) stayingReplicas(shard *pb.Shard) int {
	return metadata.CountReplicas(shard, p.staysIn)
}

// dropSurplus drops the least needed replica if the shard has enough others, and reports whether it did. If it chooses the
// leader, it only moves the leadership. It keeps the chosen replica in three cases:
//   - The replica is healthy, and without it the shard would have fewer healthy replicas than its factor.
//   - The shard has a hole, and the replica stays. No follower can be in sync then, so lagging is no reason for a drop.
//   - A rebalance is running, and the replica is still catching up. Dropping it would undo the move.
func (p *planner) dropSurplus(shard *pb.Shard) bool {
	factor := int(shard.ReplicationFactor)
	if len(shard.Replicas) <= factor {
		return false
	}
	hasHole := p.state.HasHole(shard)
	present := metadata.CountReplicas(shard, func(shard *pb.Shard, r *pb.Replica) bool {
		waitsForHole := hasHole && p.staysIn(shard, r)
		return p.healthy(shard, r) || waitsForHole
	})
	worst := p.leastNeeded(shard)
	if present < factor || worst == nil {
		return false
	}
	isHealthy := p.healthy(shard, worst)
	keepsRecords := isHealthy && present == factor
	outlastsHole := hasHole && p.stays(worst)
	mayCatchUp := !p.full(worst.NodeId) || isAdded(shard, worst)
	isReplacement := p.rebalancing() && p.stays(worst) && !isHealthy && mayCatchUp // a rebalance has added it
	if keepsRecords || outlastsHole || isReplacement {
		return false
	}
	if worst.Id == shard.Leader { // the next plan drops the replica
		to := p.successor(shard, p.unready)
		if to != 0 {
			p.moves = append(p.moves, change(shard, to))
		}
		return to != 0
	}
	p.replicas[worst.NodeId]--
	p.drops = append(p.drops, change(shard, worst.Id))
	return true
}

// leastNeeded returns the replica that a shard can best do without, or nil. It prefers a replica that will not return,
// then a lagging replica, then a full disk, then the most crowded zone, then the broker with the most replicas.
func (p *planner) leastNeeded(shard *pb.Shard) (worst *pb.Replica) {
	zones := make(map[string]int)
	for _, r := range shard.Replicas {
		if p.healthy(shard, r) {
			zones[p.brokers[r.NodeId].GetZone()]++
		}
	}
	rank := func(r *pb.Replica) int {
		switch {
		case !p.stays(r):
			return 0
		case !p.healthy(shard, r):
			return 1
		case p.full(r.NodeId):
			return 2
		}
		return 3
	}
	leads := map[uint64]int{shard.Leader: 1}
	for _, r := range shard.Replicas {
		keepsLeading := r.Id == shard.Leader && !p.rebalancing()
		isRequired := inSync(shard, r) && !metadata.AboveMinInSync(shard)
		if keepsLeading || isRequired {
			continue
		}
		if worst == nil || cmp.Or(
			cmp.Compare(rank(r), rank(worst)),
			-cmp.Compare(zones[p.brokers[r.NodeId].GetZone()], zones[p.brokers[worst.NodeId].GetZone()]),
			-cmp.Compare(p.replicas[r.NodeId], p.replicas[worst.NodeId]),
			cmp.Compare(leads[r.Id], leads[worst.Id]),
			cmp.Compare(r.Id, worst.Id)) < 0 {
			worst = r
		}
	}
	return worst
}

// isAdded reports whether r was added to a shard that already had all its replicas, as a move or a replacement does. Replica
// ids only increase, so that is the case if the shard has as many older replicas as its factor.
func isAdded(shard *pb.Shard, r *pb.Replica) bool {
	older := metadata.CountReplicas(shard, func(_ *pb.Shard, other *pb.Replica) bool { return other.Id < r.Id })
	return older >= int(shard.ReplicationFactor)
}

// healthy reports whether a replica is undamaged and in sync, and its broker is live.
func (p *planner) healthy(shard *pb.Shard, r *pb.Replica) bool {
	return metadata.IsIntactMember(shard, r) &&
		p.brokers[r.NodeId].GetState() == pb.BrokerState_BROKER_STATE_LIVE
}

// Behind returns how many replicas on a node are neither in sync nor avoided, but can catch up.
func Behind(state *metadata.State, avoidedReplicas avoided.Set, node string) (n int) {
	for _, s := range state.Streams() {
		for _, shard := range state.Shards(s.Id) {
			r := metadata.ReplicaOn(shard, stream.NodeID(node))
			if r != nil && avoidedReplicas.IsBehind(shard, r) && s.Status != pb.StreamStatus_STREAM_STATUS_DELETING && canCatchUp(state, shard) {
				n++
			}
		}
	}
	return n
}
