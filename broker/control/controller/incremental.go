package controller

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"shardstream/broker/membership/link"
	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
)

// A survey is what a full plan has learned about the whole cluster. Each incremental plan takes it over, and updates it.
type survey struct {
	// These stay as the full plan has set them.
	premises premises
	shards   int // how many the full plan examined
	groups   []placement.Group
	weights  map[string]int64
	measured *placement.Space // with the full plan's shortages; the status shares it, so nobody may change it

	state    *metadata.State  // of the last plan
	replicas map[string]int   // planner.counted for that state; the replicas of deleted streams count until the next full plan
	space    *placement.Space // counts all copies that have begun, but frees nothing, so it never overstates the room
	backlog  *backlog
	skipped  []uint64 // streams whose shards the last plan did not examine
	isBusy   bool     // see planner.isBusy
}

// premises is what the decision about a shard depends on, besides the shard itself and the sizes of disks. While the
// premises hold, a shard that has not changed needs nothing new.
type premises struct {
	brokers            []brokerPremises
	grouping           *pb.Grouping // with the plan's own change
	rebalancingSinceMs int64
}

type brokerPremises struct {
	node        string
	incarnation uint64
	level       uint32
	state       pb.BrokerState
	health      link.Health

	draining, maintenance, givenUp, eligible bool
}

func (p *planner) premises() premises {
	all := premises{
		grouping:           cmp.Or(p.grouping, p.state.Cluster().GetGrouping()),
		rebalancingSinceMs: p.state.Cluster().GetRebalancingSinceMs(),
	}
	for _, b := range p.state.Brokers() {
		all.brokers = append(all.brokers, brokerPremises{
			node: b.NodeId, incarnation: b.Incarnation, level: b.FeatureLevel, state: b.State, health: p.view.health[b.NodeId],
			draining: b.Draining, maintenance: b.Maintenance, givenUp: p.givenUp[b.NodeId], eligible: p.view.eligible[b.NodeId],
		})
	}
	return all
}

func (x premises) equal(y premises) bool {
	return slices.Equal(x.brokers, y.brokers) && proto.Equal(x.grouping, y.grouping) && x.rebalancingSinceMs == y.rebalancingSinceMs
}

// survey returns the survey of a full plan. It returns nil if the plan's own commands outdate it: a command for a broker
// makes the plan skip shards of all streams, and aborted copies free space.
func (p *planner) survey() *survey {
	if len(p.touched) > 0 || len(p.aborted) > 0 {
		return nil
	}
	return &survey{
		premises: p.premises(), shards: p.examined, groups: p.groups, weights: p.weights, measured: p.space,
		state: p.state, replicas: p.counted, space: p.space.Clone(), backlog: p.backlog, skipped: p.skipped, isBusy: p.isBusy(),
	}
}

// isBusy reports whether copies are running, or the plan changes replicas or leaders.
func (p *planner) isBusy() bool {
	changes := len(p.moves) + len(p.unformedDrops) + len(p.factors) + len(p.places) + len(p.drops) + len(p.balanceMoves)
	return len(p.backlog.copying) > 0 || changes > 0
}

// needFullPlan asks for a full plan as soon as possible.
func (p *planner) needFullPlan() { p.next = 0 }

// incrementalPlan continues the work of a full plan. It applies the same rules to the shards that have changed since the
// last plan, and begins waiting copies as others end. So it costs what has changed, however many shards the cluster has.
//
// It does not choose leaders or moves, or abort copies. The result's next is the time until the next full plan.
// If the survey is outdated, the result is empty. The caller must not use last again.
func incrementalPlan(state *metadata.State, view planView, last *survey) planned {
	p := newPlanner(state, view)
	p.giveUpBrokers()
	if view.awaitsDisks || !p.premises().equal(last.premises) {
		return planned{}
	}
	p.isIncremental = true
	p.groups, p.weights = last.groups, last.weights
	p.replicas = last.replicas
	p.space = last.space.Clone()
	p.backlog = last.backlog
	changed := p.followChanges(last.state, last.skipped)
	p.repeatStops(slices.Values(changed))
	if len(p.urgent) > 0 {
		return planned{} // these commands change shards that this plan does not see
	}
	for _, shard := range changed {
		p.shard(shard)
	}
	p.repair()
	if len(p.space.Shortages()) > 0 {
		p.needFullPlan() // it sees the space that has been freed
	}
	if len(p.places) == 0 { // repairs come first
		p.continueMoves(changed)
	}
	p.continueBalance()
	p.purge()

	next := *last
	next.state = state
	next.replicas = p.counted
	next.space = p.space
	next.skipped = nil
	next.isBusy = p.isBusy()
	if last.isBusy && !next.isBusy {
		p.needFullPlan() // it balances the leaderships, and ends a rebalance
	}
	left := &outlook{last.measured, p.backlog.waitingMoves()}
	return planned{commands: p.commands(), next: p.next, examined: p.examined, outlook: left, survey: &next}
}

// followChanges examines the streams that have changed since an earlier state, and updates the counts of replicas and
// copies. It returns the shards that have changed, except those of streams that are being deleted. Skipped streams and all
// their shards count as changed.
func (p *planner) followChanges(before *metadata.State, skipped []uint64) (changed []*pb.Shard) {
	streams := make(map[uint64]bool)
	for _, e := range metadata.Diff(before, p.state) {
		for _, s := range e.Streams {
			streams[s.Id] = true
		}
		for _, shard := range e.Shards {
			p.countReplicas(before.Shard(shard.StreamId, shard.Number), -1)
			p.countReplicas(shard, +1)
			changed = append(changed, shard)
		}
	}
	for _, id := range skipped {
		streams[id] = true
		for _, shard := range p.state.Shards(id) {
			if before.Shard(id, shard.Number) == shard { // otherwise it is in the list already
				changed = append(changed, shard)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(streams)) {
		if s := p.state.Stream(id); s != nil && !isChanging(s) { // the urgent plan looks after the others
			p.stream(s)
		}
	}
	isOutdated := func(shard *pb.Shard) bool { return !p.isCurrent(shard) }
	changed = slices.DeleteFunc(changed, isOutdated)
	p.counted = maps.Clone(p.replicas)
	stillCopying := slices.DeleteFunc(p.backlog.copying, isOutdated)
	p.backlog.copying = nil
	for _, shard := range slices.Concat(stillCopying, changed) {
		p.countCopies(shard)
	}
	return changed
}

// isCurrent reports whether the plan's state has this very version of a shard, in a stream that is not being deleted.
func (p *planner) isCurrent(shard *pb.Shard) bool {
	isDeleted := p.state.Stream(shard.StreamId).GetStatus() == pb.StreamStatus_STREAM_STATUS_DELETING
	return !isDeleted && p.state.Shard(shard.StreamId, shard.Number) == shard
}

// continueMoves begins waiting moves. It forgets a move that no longer suits its shard, which the next full plan considers again.
func (p *planner) continueMoves(changed []*pb.Shard) {
	if len(p.backlog.moves) == 0 {
		return
	}
	needsMore := make(map[*pb.Shard]bool) // shards that need a more urgent change than a move
	for _, shard := range changed {
		needsMore[shard] = true
	}
	for _, shard := range p.steady {
		delete(needsMore, shard)
	}
	copier := p.copier(p.backlog.moveSlots)
	p.backlog.takeMoves(func(move placement.Relocation) (waits bool) {
		shard := p.shardOf(move.ID)
		if shard == nil || !p.isCurrent(shard) || needsMore[shard] || !p.isMovable(shard) {
			return false
		}
		current := p.placed(shard)
		if !slices.Equal(current.Replicas, move.Replicas) {
			return false
		}
		places, waiting := copier.Start([]placement.Relocation{{Shard: current, To: move.To}})
		for _, place := range places {
			p.addReplica(shard, place.Node)
		}
		return len(waiting) > 0
	})
}
