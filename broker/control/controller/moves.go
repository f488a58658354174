package controller

import (
	"slices"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A group is a set of brokers that hold the replicas of the same shards. This file moves shards between groups. A move
// first adds the replicas that the shard lacks in its new group, and drops the others when those are in sync.

const (
	// regroupSlots replaces slotsPerNode for the moves that no operator has asked for.
	regroupSlots = 4 * placement.LargeCopy
	// reliefCalm is how long no broker must have come or gone before shards leave a filling disk.
	reliefCalm = 30 * time.Second
)

// moveShards starts moves of shards between brokers. It only adds replicas; finishMove drops the old ones.
//
// During a rebalance, it evens out all groups, and ends the rebalance once nothing is left to do or to wait for. Otherwise it
// moves only two kinds of shards, and fewer at a time: those that are in no group, and those on disks above the high-water
// mark.
func (p *planner) moveShards() {
	if p.rebalancing() {
		p.startMoves(p.planMoves(placement.Goal{Rebalance: true}), slotsPerNode)
		hasWork := p.isCopying() || p.joining > 0 || len(p.commands()) > 0 || len(p.backlog.moves) > 0
		if !hasWork && !p.awaitsBroker() && !p.awaitsRestore() {
			end := &pb.Rebalance{End: true, SinceMs: p.state.Cluster().GetRebalancingSinceMs()}
			p.urgent = append(p.urgent, &pb.Command{Op: &pb.Command_Rebalance{Rebalance: end}})
		}
		return
	}
	groupsAreStored := p.state.Cluster().GetGrouping() != nil && p.grouping == nil
	isRepairing := len(p.places) > 0 // repairs come first
	if len(p.groups) < 2 || !groupsAreStored || isRepairing {
		return
	}
	regroups := false
	if slices.ContainsFunc(p.steady, p.regroups) && p.allAreWell() && !p.halted() {
		regroups = p.awaitCalm(defaultReplaceAfter)
	}
	goal := placement.Goal{
		Shedding: p.shedding(),
		Regroups: func(id stream.ShardID) bool { return regroups && p.regroups(p.shardOf(id)) },
	}
	if regroups || len(goal.Shedding) > 0 {
		p.startMoves(p.planMoves(goal), regroupSlots)
	}
}

func (p *planner) shardOf(id stream.ShardID) *pb.Shard {
	return p.state.Shard(uint64(id.Stream), id.Number)
}

// shedding returns the brokers from which shards should move now, because their disks are above the high-water mark.
func (p *planner) shedding() (nodes []stream.NodeID) {
	for node, report := range p.view.disks {
		mark := p.view.highWater
		if report.EvictBeforeMs != 0 { // the archive makes room without a copy, as long as it keeps up
			mark = placement.CopyLimit
		}
		if p.view.autoBalance && report.disk().Usage() > mark {
			nodes = append(nodes, stream.NodeID(node))
		}
	}
	// While a broker is down, its repair may need the room.
	if len(nodes) == 0 || p.awaitsBroker() {
		return nil
	}
	if isCalm := p.awaitCalm(reliefCalm); !isCalm {
		return nil
	}
	return nodes
}

// regroups reports whether a shard is in no group, and should move to one.
func (p *planner) regroups(shard *pb.Shard) bool {
	return !metadata.InGroup(shard, p.groups) && metadata.Regroups(p.state.Stream(shard.StreamId), shard)
}

// allAreWell reports whether all brokers are live, in service and healthy.
func (p *planner) allAreWell() bool {
	for node, b := range p.brokers {
		health := p.view.health[node]
		if p.view.disks[node].DiskReport != nil {
			health.Crowded = false // the sizes decide
		}
		switch {
		case b.State == pb.BrokerState_BROKER_STATE_GONE:
		case b.State != pb.BrokerState_BROKER_STATE_LIVE, b.Maintenance, p.givenUp[node], health != link.Health{}:
			return false
		}
	}
	return true
}

// awaitCalm reports whether no broker has changed its state for a time, or for replaceAfter if that is
// shorter. If one has, it schedules a plan for the end of that time. The wait lets an operator finish
// an upgrade, or add more brokers, before shards move.
func (p *planner) awaitCalm(calm time.Duration) (isCalm bool) {
	var wait time.Duration
	for _, b := range p.brokers {
		if b.State != pb.BrokerState_BROKER_STATE_GONE {
			wait = max(wait, min(calm, p.view.replaceAfter)-unchanged(p.state, b, p.view.nowMs))
		}
	}
	calmMs := p.view.nowMs + wait.Milliseconds()
	p.planAgainAt(calmMs)
	return p.isDue(calmMs)
}

// planMoves returns the moves that reach a goal, of the shards that need no other change. The DiskBalancer first places the
// shards whose size matters. The CountBalancer then places the remaining, light shards by their number.
func (p *planner) planMoves(goal placement.Goal) []placement.Relocation {
	movable := make(map[stream.ShardID]bool)
	for _, shard := range p.steady {
		movable[metadata.ShardID(shard)] = p.isMovable(shard)
	}
	goal.HighWater = p.view.highWater
	goal.Movable = func(id stream.ShardID) bool { return movable[id] && !p.hasMoved(p.shardOf(id)) }
	goal.Brokers, _ = p.targets()
	bySize := p.diskBalancer().Plan(goal)

	p.countBalancer().Assume(bySize)
	isLight := func(id stream.ShardID) bool {
		return movable[id] && !p.diskBalancer().Decides(id) && (goal.Rebalance || goal.Regroups(id))
	}
	// Equal numbers of shards would overload the small ones among disks of different sizes.
	evensCounts := goal.Rebalance && (len(p.weights) == 0 || !placement.SizesMatter(p.storedBytes, p.capacities()))
	return append(bySize, p.countBalancer().Plan(evensCounts, isLight, goal.Brokers, p.space)...)
}

// isMovable reports whether a shard's replicas are ready for a move.
func (p *planner) isMovable(shard *pb.Shard) bool {
	// A replica on a full disk can't catch up, and the move relieves that disk.
	lags := func(r *pb.Replica) bool { return !p.healthy(shard, r) && !p.isAvoided(shard, r) && !p.full(r.NodeId) }
	return canCatchUp(p.state, shard) && !slices.ContainsFunc(shard.Replicas, lags)
}

// hasMoved reports whether a shard has reached a group during the running rebalance. The DiskBalancer leaves such a shard
// alone. Replica ids only increase, so an id from firstReplica on shows that the rebalance has added the replica.
func (p *planner) hasMoved(shard *pb.Shard) bool {
	first := p.view.rebalance.firstReplica
	isNew := func(r *pb.Replica) bool { return r.Id >= first }
	return first != 0 && slices.ContainsFunc(shard.Replicas, isNew) && metadata.InGroup(shard, p.groups)
}

// rebalanceStart notes where a rebalance began. It is zero without one.
type rebalanceStart struct {
	sinceMs      int64
	brokers      int
	firstReplica uint64 // the id of the first replica that was created since
}

// follow begins again if a broker has joined, which needs its share of the moved shards too.
func (r *rebalanceStart) follow(state *metadata.State) {
	since, brokers := state.Cluster().GetRebalancingSinceMs(), len(state.Brokers())
	switch {
	case since == 0:
		*r = rebalanceStart{}
	case since != r.sinceMs || brokers != r.brokers:
		*r = rebalanceStart{since, brokers, state.Cluster().GetNextReplicaId()}
	}
}

// startMoves adds the replicas of those moves that can begin now. The others wait in the backlog.
func (p *planner) startMoves(moves []placement.Relocation, slots int) {
	places, waiting := p.copier(slots).Start(moves)
	p.backlog.moveSlots = slots
	for _, move := range moves {
		p.backlog.homes[move.ID] = move.To
	}
	for _, move := range waiting {
		p.backlog.addMove(move)
	}
	moving := make(map[stream.ShardID]bool)
	for _, place := range places {
		p.addReplica(p.shardOf(place.Shard), place.Node)
		moving[place.Shard] = true
	}
	// No shard may be in two commands of a plan.
	p.balanceMoves = slices.DeleteFunc(p.balanceMoves, func(m *pb.ReplicaChange) bool {
		return moving[stream.ShardID{Stream: stream.StreamID(m.StreamId), Number: m.Shard}]
	})
}

// countBalancer returns the plan's CountBalancer. Only a plan that has something to move pays for it.
func (p *planner) countBalancer() *placement.CountBalancer {
	if p.byCount == nil {
		p.byCount = placement.NewCountBalancer(p.placedShards(), p.groups)
	}
	return p.byCount
}

// diskBalancer is like countBalancer for the plan's DiskBalancer.
func (p *planner) diskBalancer() *placement.DiskBalancer {
	if p.byDisk == nil {
		p.byDisk = placement.NewDiskBalancer(p.placedShards(), p.groups, p.capacities())
	}
	return p.byDisk
}

func (p *planner) placedShards() (shards []placement.Shard) {
	for shard := range p.storedShards {
		shards = append(shards, p.placed(shard))
	}
	return shards
}

// placed describes a shard for the balancers.
func (p *planner) placed(shard *pb.Shard) placement.Shard {
	placed := placement.Shard{ID: metadata.ShardID(shard), Factor: int(shard.ReplicationFactor), Bytes: p.sizeOf(shard)}
	placed.Replicas = make([]placement.Replica, len(shard.Replicas))
	for i, r := range shard.Replicas {
		placed.Replicas[i] = placement.Replica{Node: stream.NodeID(r.NodeId), Lost: !p.staysIn(shard, r)}
	}
	return placed
}

// home returns the group that a shard is in or going to, or nil. If the shard's replicas cover several groups, the balancers
// choose. An incremental plan can only repeat the last full plan's choice, and otherwise returns false.
func (p *planner) home(shard *pb.Shard) (home placement.Group, isKnown bool) {
	id, homes := metadata.ShardID(shard), placement.Homes(p.placed(shard), p.groups)
	switch {
	case len(homes) == 0:
		return nil, true
	case len(homes) == 1:
		return homes[0], true
	case p.isIncremental:
		home = p.backlog.homes[id]
		return home, slices.ContainsFunc(homes, func(g placement.Group) bool { return slices.Equal(g, home) })
	case p.diskBalancer().Decides(id):
		home = p.diskBalancer().Home(id)
	default:
		home = p.countBalancer().Home(id)
	}
	p.backlog.homes[id] = home
	return home, true
}

// finishMove plans the next step of a shard that has replicas in a whole group, its home, and elsewhere. It waits until the
// home's replicas are in sync, then moves the leadership into the home, and then drops the other replicas. It reports whether
// it has dealt with the shard, even if only by waiting. After false, dropSurplus may drop a replica instead.
//
// A full disk in the home ends the move if its replica is not in sync, or if the move has added that replica. Outside a
// rebalance, that also stops further moves (see halted). A rebalance waits for room for an added replica.
//
// finishMove does not wait if a replica must leave anyway, as in a drain, and the shard has enough healthy replicas without
// it.
func (p *planner) finishMove(shard *pb.Shard) bool {
	if len(shard.Replicas) <= int(shard.ReplicationFactor) || len(p.groups) < 2 || p.state.HasHole(shard) {
		return false
	}
	if p.view.awaitsDisks { // the sizes decide which replica leaves
		return true
	}
	home, isKnown := p.home(shard)
	if !isKnown {
		p.needFullPlan()
		return true
	}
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
			if !p.rebalancing() && !p.halted() {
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
