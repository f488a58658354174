// Package placement decides which brokers have the replicas and the leaderships of shards, and which brokers vote in the
// metadata's raft. Its functions are pure: the result depends only on the arguments, and not on the order of the shards, brokers
// or members. The controller, which runs on the raft leader, carries the decisions out. A broker never gets two replicas of the
// same shard.
//
// It uses these terms:
//
//   - A group is a set of three brokers that hold shards together (groups.go). A shard's home is the group that it is in or is
//     moving to. A stray is a shard without a home.
//   - A copy is a new replica that is still catching up. A Copier limits how many copies run at once.
//   - A rebalance is an operator's request to even out all brokers. Otherwise shards move only to replace a replica, to get into
//     a group, or to leave a disk that is above the high-water mark (space.go).
//   - A disk's usage is the used share of its capacity, from 0 to 1.
package placement

import (
	"slices"

	"shardstream/stream"
)

// Broker is a broker that may get replicas.
type Broker struct {
	Node     stream.NodeID
	Zone     string // brokers without a zone share the zone ""
	Replicas int    // how many replicas the broker has
	Weight   int64  // the broker's share is proportional to this; 0 for all brokers if their shares are equal
	Slow     bool   // the broker is far slower than its peers; only Repair reads this
}

// Each group of a stream adds a round of messages and syncs to a PutRecords, so a stream gets only as
// many groups as its shards need.
const (
	// shardsPerGroup is how many shards a stream must have for each of its groups.
	shardsPerGroup = 8
	// A stream may use freeBrokers, or one broker for each shardsPerBroker of its shards. At their nominal
	// rate, that many shards need two fifths of the puts that a broker can lead.
	freeBrokers     = 8
	shardsPerBroker = 40
)

// A Placer chooses the groups of new shards.
type Placer struct {
	// SpreadLeaders rotates the order of the shards' brokers. That evens out the leaderships, and different
	// brokers take over from one that fails. Otherwise all shards of a group have the group's order.
	SpreadLeaders bool
	// Space keeps new shards from full disks. The Placer only reads it.
	Space *Space

	groups  []Group
	members [][]int  // for each group, the positions of its brokers in brokers
	brokers []Broker // sorted by node; the counts include the new shards
}

// NewPlacer returns a Placer for groups that Groups has returned for these brokers.
func NewPlacer(groups []Group, brokers []Broker) *Placer {
	p := &Placer{groups: groups, members: make([][]int, len(groups)), brokers: sortBrokers(brokers)}
	for g, nodes := range groups {
		for _, node := range nodes {
			i, _ := findBroker(p.brokers, node)
			p.members[g] = append(p.members[g], i)
		}
	}
	return p
}

// Place returns the nodes for new shards of one stream, each with its first leader first. open has
// the groups of the stream's open shards. Each shard goes to the group with the fewest replicas. If the
// stream has as many groups as it may use, Place considers only those, unless they lack room and another group has some.
func (p *Placer) Place(shards int, open []Group) [][]stream.NodeID {
	placed := make([][]stream.NodeID, shards)
	if len(p.groups) == 0 {
		return placed
	}
	width := max(shards, len(open))
	f := footprint{
		groups: make([]bool, len(p.groups)), groupsLeft: (width + shardsPerGroup - 1) / shardsPerGroup,
		brokers: make([]bool, len(p.brokers)), brokersLeft: max(freeBrokers, width/shardsPerBroker),
	}
	for g, nodes := range p.groups {
		if slices.ContainsFunc(open, func(other Group) bool { return slices.Equal(nodes, other) }) {
			f.add(g, p.members[g])
		}
	}
	turns := make([]int, len(p.groups))
	for g, members := range p.members {
		turns[g] = p.brokers[members[0]].Replicas // so that small streams do not all begin on one broker
	}
	hasRoom := p.roomiest()
	for i := range placed {
		g := p.take(func(g int) bool { return hasRoom[g] && f.allows(g, p.members[g]) })
		if g < 0 {
			g = p.take(func(g int) bool { return hasRoom[g] })
		}
		f.add(g, p.members[g])
		placed[i] = p.groups[g]
		if p.SpreadLeaders {
			placed[i] = leaderOrder(p.groups[g], turns[g])
			turns[g]++
		}
	}
	return placed
}

// roomiest marks the groups below the high-water mark, or else those in which a replica fits, or else all. Clients can
// create streams and reshard even if all disks are full, because an empty shard takes no space.
func (p *Placer) roomiest() []bool {
	if p.Space != nil {
		for _, limit := range []float64{p.Space.HighWater, CopyLimit, blockedCopyLimit} {
			hasRoom := make([]bool, len(p.groups))
			for g, nodes := range p.groups {
				hasRoom[g] = p.Space.fits(0, limit, nodes...)
			}
			if slices.Contains(hasRoom, true) {
				return hasRoom
			}
		}
	}
	return slices.Repeat([]bool{true}, len(p.groups))
}

// take counts a shard for the allowed group that has the fewest replicas for its weight. It returns that group, or -1.
func (p *Placer) take(allowed func(group int) bool) int {
	best, least := -1, 0.0
	for g, members := range p.members {
		replicas := 0.0
		for _, i := range members {
			replicas += float64(p.brokers[i].Replicas) / p.brokers[i].weight()
		}
		if (best < 0 || replicas < least) && allowed(g) {
			best, least = g, replicas
		}
	}
	if best < 0 {
		return best
	}
	for _, i := range p.members[best] {
		p.brokers[i].Replicas++
	}
	return best
}

// A footprint marks the groups and brokers that a stream uses, and counts how many more it may use.
type footprint struct {
	groups, brokers         []bool
	groupsLeft, brokersLeft int
}

func (f *footprint) allows(group int, members []int) bool {
	left := f.brokersLeft
	for _, i := range members {
		if !f.brokers[i] {
			left--
		}
	}
	return f.groups[group] || (f.groupsLeft > 0 && left >= 0)
}

func (f *footprint) add(group int, members []int) {
	if !f.groups[group] {
		f.groups[group] = true
		f.groupsLeft--
	}
	for _, i := range members {
		if !f.brokers[i] {
			f.brokers[i] = true
			f.brokersLeft--
		}
	}
}

// leaderOrder returns a group's nodes in the order for its nth shard. The nodes take turns to be first, and so to lead. The
// second node takes over if the leader fails, so that position alternates too.
func leaderOrder(g Group, n int) []stream.NodeID {
	leader := n % len(g)
	followers := slices.Concat(g[:leader], g[leader+1:])
	if n/len(g)%2 == 1 {
		slices.Reverse(followers)
	}
	return append([]stream.NodeID{g[leader]}, followers...)
}
