// Package placement decides which brokers have the replicas and the leaderships of shards, and which
// brokers vote in the metadata's raft. Its functions are pure: the result depends only on the
// arguments, and not on the order of the shards, brokers or members.
//
// The controller carries the decisions out. A broker never gets two replicas of the
// same shard.
package placement

import (
	"cmp"
	"slices"

	"shardstream/stream"
)

// Broker is a broker that may get replicas.
type Broker struct {
	Node     stream.NodeID
	Zone     string // brokers without a zone share the zone ""
	Replicas int    // how many replicas the broker has
	Leaders  int    // how many shards have the broker as preferred leader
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
	a := assigner{brokers: p.brokers, pairs: make(map[pair]int)}
	hasRoom := p.roomiest()
	for i := range placed {
		g := p.take(func(g int) bool { return hasRoom[g] && f.allows(g, p.members[g]) })
		if g < 0 {
			g = p.take(func(g int) bool { return hasRoom[g] })
		}
		f.add(g, p.members[g])
		placed[i], a.picks = p.groups[g], append(a.picks, p.members[g])
	}
	if p.SpreadLeaders {
		a.choose()
		a.even()
		for i := range placed {
			placed[i] = a.order(i)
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
	return f.groups[group] || f.groupsLeft > 0 && left >= 0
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

// An assigner evens out the leaderships of shards.
type assigner struct {
	brokers []Broker     // sorted by node; the counts include the new shards
	picks   [][]int      // for each shard, the positions of its brokers in brokers
	leaders []int        // for each shard, the position of its leader in brokers
	led     [][]int      // for each broker, the positions of the shards that it leads
	pairs   map[pair]int // number of shards with this leader and this next leader
}

type pair struct{ leader, next int }

// choose picks each shard's leader: of the shard's brokers, the broker that leads the fewest so far.
func (a *assigner) choose() {
	for _, picked := range a.picks {
		leader := slices.MinFunc(picked, func(x, y int) int {
			return cmp.Or(cmp.Compare(a.brokers[x].Leaders, a.brokers[y].Leaders), cmp.Compare(x, y))
		})
		a.leaders = append(a.leaders, leader)
		a.brokers[leader].Leaders++
	}
}

// even calls relieve for each broker until no leadership moves any more. The loop ends, because each
// move lowers the sum of the squares of the brokers' leaderships.
func (a *assigner) even() {
	a.led = make([][]int, len(a.brokers))
	for shard, leader := range a.leaders {
		a.led[leader] = append(a.led[leader], shard)
	}
	for again := true; again; {
		again = false
		for from := range a.brokers {
			for a.relieve(from) {
				again = true
			}
		}
	}
}

// relieve moves one leadership away from a broker, to a broker that has at least two
// fewer. If the two brokers share no shard, a chain of brokers passes leaderships on:
// each takes over one shard and hands over another. relieve uses the shortest chain,
// and reports whether it found one.
func (a *assigner) relieve(from int) bool {
	enough := a.brokers[from].Leaders - 2
	if !slices.ContainsFunc(a.brokers, func(b Broker) bool { return b.Leaders <= enough }) {
		return false
	}
	path := []step{{from, -1, -1}}
	seen := make([]bool, len(a.brokers))
	seen[from] = true
	for i := 0; i < len(path); i++ {
		for _, shard := range a.led[path[i].broker] {
			for _, next := range a.picks[shard] {
				if seen[next] {
					continue
				}
				seen[next] = true
				path = append(path, step{next, shard, i})
				if a.brokers[next].Leaders <= enough {
					a.follow(path)
					return true
				}
			}
		}
	}
	return false
}

// step is a part of a chain: broker takes over shard from the broker of path[prev].
type step struct{ broker, shard, prev int }

// follow carries out the chain that ends with the last step of path.
func (a *assigner) follow(path []step) {
	last := len(path) - 1
	a.brokers[path[0].broker].Leaders--
	a.brokers[path[last].broker].Leaders++
	for at := last; at > 0; at = path[at].prev {
		shard, to, from := path[at].shard, path[at].broker, path[path[at].prev].broker
		a.leaders[shard] = to
		i := slices.Index(a.led[from], shard)
		a.led[from] = slices.Delete(a.led[from], i, i+1)
		a.led[to] = append(a.led[to], shard)
	}
}

// order returns a shard's nodes with the leader first. The second node takes over if the leader
// fails, so order chooses the node that is second for the fewest shards of this leader.
func (a *assigner) order(shard int) []stream.NodeID {
	leader := a.leaders[shard]
	rest := slices.DeleteFunc(slices.Clone(a.picks[shard]), func(b int) bool { return b == leader })
	slices.SortFunc(rest, func(x, y int) int {
		return cmp.Or(cmp.Compare(a.pairs[pair{leader, x}], a.pairs[pair{leader, y}]), cmp.Compare(x, y))
	})
	if len(rest) > 0 {
		a.pairs[pair{leader, rest[0]}]++
	}
	nodes := []stream.NodeID{a.brokers[leader].Node}
	for _, b := range rest {
		nodes = append(nodes, a.brokers[b].Node)
	}
	return nodes
}
