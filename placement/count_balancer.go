package placement

import (
	"cmp"
	"slices"

	"shardstream/stream"
)

// A CountBalancer moves shards into groups, and evens out the groups' numbers of shards. A shard moves in two steps. First
// it gets all the replicas that it lacks in its new group. When those are in sync, the controller
// drops the others. So the replicas of a shard show where it is going, and a move needs no other state.
type CountBalancer struct {
	groups groupIndex
	shards []Shard // sorted by id
	homes  []int   // for each shard, the group that it is in or going to, or -1

	wants  []int // for each group, how many shards it lacks of an even division; negative if it has too many
	uneven bool  // that division is more even than the present one
	uses   map[streamGroup]bool
}

type streamGroup struct {
	stream stream.StreamID
	group  int
}

// NewCountBalancer returns a CountBalancer for all shards of a cluster. Their replicas must be listed the oldest first.
func NewCountBalancer(shards []Shard, groups []Group) *CountBalancer {
	m := &CountBalancer{groups: indexGroups(groups), wants: make([]int, len(groups)), uses: make(map[streamGroup]bool)}
	m.shards = slices.DeleteFunc(slices.Clone(shards), func(sh Shard) bool { return len(groups) == 0 || sh.Factor != len(groups[0]) })
	slices.SortFunc(m.shards, func(x, y Shard) int { return compareIDs(x.ID, y.ID) })
	var brokers []Broker
	for node := range m.groups.of {
		brokers = append(brokers, Broker{Node: node})
	}
	// Place as many imaginary shards on empty brokers, which gives each group's count in an even division. settle then subtracts
	// the shards that the group really has.
	even := NewPlacer(groups, brokers)
	for range m.shards {
		m.wants[even.take(func(int) bool { return true })]++
	}
	m.homes = make([]int, len(m.shards))
	// A moving shard has more replicas than its factor, and they may cover several groups. So those shards are settled last, and
	// prefer the group that still lacks the most shards.
	for _, moving := range []bool{false, true} {
		for i, sh := range m.shards {
			if len(sh.Replicas) > sh.Factor == moving {
				m.homes[i] = -1
				m.settle(i, m.groups.homeOf(sh, func(g int) float64 { return float64(-m.wants[g]) }))
			}
		}
	}
	m.uneven = m.differs(even)
	return m
}

// homeOf returns a group in which all brokers have a replica of the shard, or -1. A moving shard can have several such groups.
// Its replicas are listed oldest first, so those beyond Factor were added for the move, and the group with the most of them is
// the destination. Among equal groups, homeOf prefers the one with the least load.
func (x groupIndex) homeOf(sh Shard, load func(group int) float64) int {
	added := Shard{Replicas: sh.Replicas[min(sh.Factor, len(sh.Replicas)):]}
	best := -1
	for _, r := range sh.Replicas {
		for _, g := range x.of[r.Node] {
			nodes := x.all[g]
			if g != best && sh.overlap(nodes) == sh.Factor && (best < 0 || cmp.Or(
				cmp.Compare(added.overlap(nodes), added.overlap(x.all[best])), cmp.Compare(load(best), load(g))) > 0) {
				best = g
			}
		}
	}
	return best
}

// settle makes group g the home of the shard at position i.
func (m *CountBalancer) settle(i, g int) {
	if old := m.homes[i]; old >= 0 {
		m.wants[old]++
	}
	m.homes[i] = g
	if g >= 0 {
		m.wants[g]--
		m.uses[streamGroup{m.shards[i].ID.Stream, g}] = true
	}
}

// differs reports whether the division that even has made is more even than the present one, or a shard is in no group.
//
// The measure is the sum of the squares of the brokers' replica counts, which is lowest if the counts are equal. Two different
// divisions can be equally even, and moving shards between them would gain nothing. A broker's present count is its count in
// even, minus what its groups lack.
func (m *CountBalancer) differs(even *Placer) bool {
	counts := make([]int, len(even.brokers))
	for g, members := range even.members {
		for _, i := range members {
			counts[i] -= m.wants[g]
		}
	}
	gain := 0
	for i, b := range even.brokers {
		now := b.Replicas + counts[i]
		gain += now*now - b.Replicas*b.Replicas
	}
	return gain > 0 || slices.Contains(m.homes, -1)
}

// Home returns the group that a shard is in or going to, or nil.
func (m *CountBalancer) Home(id stream.ShardID) Group {
	i, ok := m.find(id)
	if !ok || m.homes[i] < 0 {
		return nil
	}
	return m.groups.all[m.homes[i]]
}

// Plan returns the moves of shards that are in no group. With rebalance, shards then also leave groups that have too
// many. Only shards for which movable returns true move, and only to brokers that are listed and have room.
//
// A shard goes to a group that lacks shards. The moves that copy least come first.
func (m *CountBalancer) Plan(rebalance bool, movable func(stream.ShardID) bool, brokers []Broker, space *Space) (moves []Relocation) {
	brokers = sortBrokers(brokers)
	var waiting []int
	for i, sh := range m.shards {
		isStray := m.homes[i] < 0
		isSurplus := !isStray && rebalance && m.uneven && m.wants[m.homes[i]] < 0
		if len(sh.Replicas) == sh.Factor && (isStray || isSurplus) && movable(sh.ID) {
			waiting = append(waiting, i)
		}
	}
	for _, strayPass := range []bool{true, false} { // shards without a group move first
		for copies := 1; copies <= GroupSize; copies++ {
			for k, i := range waiting {
				if i < 0 { // the shard has moved already
					continue
				}
				isStray := m.homes[i] < 0
				isSurplus := !isStray && m.wants[m.homes[i]] < 0
				if (strayPass && !isStray) || (!strayPass && !isSurplus) {
					continue
				}
				sh := m.shards[i]
				g := m.destination(sh, copies, brokers, space)
				if g < 0 {
					continue
				}
				m.settle(i, g)
				waiting[k] = -1
				moves = append(moves, Relocation{sh, m.groups.all[g]})
			}
		}
	}
	return moves
}

// Assume counts the moves that a DiskBalancer has planned.
func (m *CountBalancer) Assume(moves []Relocation) {
	for _, move := range moves {
		if i, ok := m.find(move.ID); ok {
			m.settle(i, slices.IndexFunc(m.groups.all, func(g Group) bool { return slices.Equal(g, move.To) }))
		}
	}
}

func (m *CountBalancer) find(id stream.ShardID) (int, bool) {
	return slices.BinarySearchFunc(m.shards, id, func(sh Shard, id stream.ShardID) int { return compareIDs(sh.ID, id) })
}

// destination returns a group that lacks shards, and that the shard reaches with this many copies to
// brokers, or -1. It prefers the groups of the shard's stream, and then the group that lacks most.
func (m *CountBalancer) destination(sh Shard, copies int, brokers []Broker, space *Space) int {
	best := -1
	for g, nodes := range m.groups.all {
		if m.wants[g] <= 0 || len(nodes)-sh.overlap(nodes) != copies || slices.ContainsFunc(nodes, func(node stream.NodeID) bool {
			_, takes := findBroker(brokers, node)
			return !sh.has(node) && !(takes && space.fits(sh.Bytes, CopyLimit, node))
		}) {
			continue
		}
		if best < 0 || cmp.Or(
			compareBool(m.uses[streamGroup{sh.ID.Stream, g}], m.uses[streamGroup{sh.ID.Stream, best}]),
			cmp.Compare(m.wants[g], m.wants[best])) > 0 {
			best = g
		}
	}
	return best
}

// has reports whether the node has a replica of the shard that needs no replacement.
func (s Shard) has(node stream.NodeID) bool {
	return slices.ContainsFunc(s.Replicas, func(r Replica) bool { return r.Node == node && !r.Lost })
}

// overlap returns for how many brokers of a group has is true.
func (s Shard) overlap(g Group) (n int) {
	for _, node := range g {
		if s.has(node) {
			n++
		}
	}
	return n
}

// A groupIndex finds the groups of a broker.
type groupIndex struct {
	all []Group
	of  map[stream.NodeID][]int // positions in all
}

func indexGroups(groups []Group) groupIndex {
	x := groupIndex{groups, make(map[stream.NodeID][]int)}
	for g, nodes := range groups {
		for _, node := range nodes {
			x.of[node] = append(x.of[node], g)
		}
	}
	return x
}
