package placement

import (
	"cmp"
	"math"
	"slices"

	"shardstream/stream"
)

// A DiskBalancer moves shards between groups of brokers. It ranks the pairs of groups by their difference in disk usage,
// divided by the replicas that a move between them must copy. It moves some shards along the best pair, and ranks again.
//
// Such a pair is a route. Only the disks that the two groups do not share matter: a move from abc to abd leaves c and arrives on
// d. A route's gap is the average usage of the disks that a shard leaves, minus that of the disks on which it arrives.

// These are shares of a disk's capacity.
const (
	// tolerance is the difference of usage that a rebalance leaves between two groups, for each copy that a move needs.
	tolerance = 0.04
	// reliefGap is how far below the high-water mark an automatic move must leave its destination. So no shard returns soon.
	reliefGap = 0.05
	// stepSize is how much the plan moves between two groups before it compares all groups again.
	stepSize = 0.005
	// smallShard is the size up to which shards move in any order. Larger ones move last, because they overshoot.
	smallShard = 0.02
	// copyCost is how much emptier a group must be to be worth one more copy for a shard that is in no group.
	copyCost = 0.2
)

// A Goal says which moves a DiskBalancer plans.
type Goal struct {
	// Rebalance evens out all disks. Otherwise shards only leave the brokers in Shedding, until those are at HighWater.
	Rebalance bool
	Shedding  []stream.NodeID
	HighWater float64

	Movable  func(stream.ShardID) bool
	Regroups func(stream.ShardID) bool // the shard should move if it is in no group
	Brokers  []Broker                  // may get replicas
}

type balancePlan struct {
	*DiskBalancer
	Goal
	limit     float64 // no move takes a disk above this usage
	tolerance float64
	inGroup   [][]*heavyShard // for each group, the shards that may move; the last one moves first
	smallest  []int64         // for each group, the least size in inGroup
	moved     []*heavyShard
	homeless  []Relocation // of shards that need a group, and fit in none
}

// Plan returns the moves that reach a goal, the most useful first. Call it only once.
//
// In a rebalance, each move between groups lowers the sum of used² / capacity over all disks. So the moves end, and no
// sequence of them returns to an earlier state.
func (b *DiskBalancer) Plan(goal Goal) (moves []Relocation) {
	p := &balancePlan{DiskBalancer: b, Goal: goal, limit: goal.HighWater - reliefGap}
	if goal.Rebalance {
		p.limit = CopyLimit
	}
	var total Disk
	for node, d := range b.disks {
		d.takes = slices.ContainsFunc(goal.Brokers, func(b Broker) bool { return b.Node == node })
		d.sheds = slices.Contains(goal.Shedding, node)
		total = Disk{total.Capacity + d.Capacity, total.Used + d.Used}
	}
	// Nearly empty disks never differ by the fixed tolerance, but should share the writes too. So allow at most a tenth of the
	// usage.
	p.tolerance = min(tolerance, total.Usage()/10)
	p.inGroup, p.smallest = make([][]*heavyShard, len(b.sets)), slices.Repeat([]int64{math.MaxInt64}, len(b.sets))
	var strays []*heavyShard
	for _, sh := range b.interleaved(goal.Movable) {
		if sh.home < 0 {
			strays = append(strays, sh)
		} else {
			p.list(sh)
		}
	}
	slices.SortStableFunc(strays, func(x, y *heavyShard) int { return cmp.Compare(y.Bytes, x.Bytes) })
	for _, sh := range strays {
		p.regroup(sh)
	}
	for routes := p.routes(); p.step(routes); {
	}
	for _, sh := range p.moved {
		if to := b.groups.all[sh.home]; sh.overlap(to) < len(to) {
			moves = append(moves, Relocation{sh.Shard, to})
		}
	}
	return append(moves, p.homeless...)
}

// list makes a shard a candidate for a move out of its home.
func (p *balancePlan) list(sh *heavyShard) {
	p.inGroup[sh.home] = append(p.inGroup[sh.home], sh)
	p.smallest[sh.home] = min(p.smallest[sh.home], sh.Bytes)
}

// move gives a shard another home. The shard is the first to move on from there, because one move is cheaper than two.
func (p *balancePlan) move(sh *heavyShard, group int) {
	if !sh.moved {
		p.moved = append(p.moved, sh)
	}
	sh.moved, sh.home = true, group
	sh.countOn(p.sets[group])
	p.list(sh)
}

// A route is the way from a set of disks to a group.
type route struct {
	from, to        int          // groups; from is -1 for a shard that is in none
	leaves, arrives []*modelDisk // without the disks that both have
}

// newRoute returns the route from the disks on to a group. open means that a shard can take the route: it has a disk to arrive
// on, and all such brokers may get replicas.
func (p *balancePlan) newRoute(on []*modelDisk, from, to int) (r route, open bool) {
	without := func(disks, others []*modelDisk) []*modelDisk {
		return slices.DeleteFunc(slices.Clone(disks), func(d *modelDisk) bool { return slices.Contains(others, d) })
	}
	r = route{from, to, without(on, p.sets[to]), without(p.sets[to], on)}
	return r, len(r.arrives) > 0 && !slices.ContainsFunc(r.arrives, func(d *modelDisk) bool { return !d.takes })
}

func (p *balancePlan) routes() (all []route) {
	for from, disks := range p.sets {
		if len(p.heavy) == 0 || (!p.Rebalance && !slices.ContainsFunc(disks, p.mustShed)) {
			continue
		}
		for to := range p.sets {
			if r, open := p.newRoute(disks, from, to); open {
				all = append(all, r)
			}
		}
	}
	return all
}

func (r route) room(limit float64) int64 {
	room := int64(math.MaxInt64)
	for _, d := range r.arrives {
		room = min(room, d.Room(limit))
	}
	return room
}

// bytesFor returns the bytes that change the usage of the route's average disk by a share.
func (r route) bytesFor(share float64) int64 {
	perByte := 0.0
	for i := range r.arrives {
		perByte += 1/float64(r.arrives[i].Capacity) + 1/float64(r.leaves[i].Capacity)
	}
	return int64(share * float64(2*len(r.arrives)) / perByte)
}

func (p *balancePlan) mustShed(d *modelDisk) bool { return d.sheds && d.Usage() > p.HighWater }

// regroup chooses a group for a shard that is in none. It does so if the goal wants the shard in a group, or if the move takes
// the shard off a disk that must shed. It prefers a group with room, and then the lowest sum of load and copyCost for each copy.
func (p *balancePlan) regroup(sh *heavyShard) {
	regroups := p.Rebalance || p.Regroups(sh.ID)
	if !regroups && !slices.ContainsFunc(sh.on, p.mustShed) {
		return
	}
	best, bestFits, bestCost := -1, false, 0.0
	for g := range p.sets {
		r, open := p.newRoute(sh.on, -1, g)
		if !open || (!regroups && !slices.ContainsFunc(r.leaves, p.mustShed)) {
			continue
		}
		fits := sh.Bytes <= r.room(max(p.limit, p.HighWater))
		cost := p.load(g) + copyCost*float64(len(r.arrives))
		if best < 0 || cmp.Or(compareBool(bestFits, fits), cmp.Compare(cost, bestCost)) < 0 {
			best, bestFits, bestCost = g, fits, cost
		}
	}
	if bestFits {
		p.move(sh, best)
	} else if best >= 0 && p.Rebalance { // Start reports the missing space
		p.homeless = append(p.homeless, Relocation{sh.Shard, p.groups.all[best]})
	}
}

// largest returns the size of the largest shard that may take a route. gap is the difference of usage for each copy.
func (p *balancePlan) largest(r route, gap float64) int64 {
	switch {
	case p.Rebalance && gap > p.tolerance:
		// A move changes both sides, so a shard of half the gap would make them equal. A shard of 3/4 of the gap overshoots, and
		// leaves half the gap in the other direction, which is still a gain.
		return min(r.room(p.limit), r.bytesFor(gap*3/4))
	case !p.Rebalance && slices.ContainsFunc(r.leaves, p.mustShed):
		return r.room(p.limit)
	}
	return 0
}

// step moves some shards along the route that gains most for each copied byte. It reports whether there was such a route.
func (p *balancePlan) step(routes []route) bool {
	loads := make([]float64, len(p.sets))
	for g := range loads {
		loads[g] = p.load(g)
	}
	var best *route
	bestGap := math.Inf(-1)
	for i := range routes {
		r := &routes[i]
		if gap := (loads[r.from] - loads[r.to]) / float64(len(r.arrives)); gap > bestGap && p.smallest[r.from] <= p.largest(*r, gap) {
			best, bestGap = r, gap
		}
	}
	if best == nil {
		return false
	}
	for moved := int64(0); moved <= best.bytesFor(stepSize); {
		most := p.largest(*best, (p.load(best.from)-p.load(best.to))/float64(len(best.arrives)))
		if p.smallest[best.from] > most {
			break
		}
		sh := p.takeFrom(best.from, min(most, best.bytesFor(smallShard)))
		p.move(sh, best.to)
		moved += sh.Bytes
	}
	return true
}

// takeFrom removes the next shard with at most this size from a group's list, or else the smallest.
func (p *balancePlan) takeFrom(group int, bytes int64) *heavyShard {
	i := len(p.inGroup[group]) - 1
	for p.inGroup[group][i].Bytes > max(bytes, p.smallest[group]) {
		i--
	}
	sh := p.inGroup[group][i]
	p.inGroup[group] = slices.Delete(p.inGroup[group], i, i+1)
	if sh.Bytes == p.smallest[group] {
		p.smallest[group] = math.MaxInt64
		for _, other := range p.inGroup[group] {
			p.smallest[group] = min(p.smallest[group], other.Bytes)
		}
	}
	return sh
}
