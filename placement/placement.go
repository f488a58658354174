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
}

// Assign places new shards with rf replicas each, or with one on every broker if
// there are fewer than rf brokers. It returns the nodes of each shard, with the
// preferred leader first.
//
// Assign spreads the replicas of each shard over the zones, which matters most. Then it
// evens out the brokers' counts of replicas, and then their counts of leaderships. If a
// broker fails, different brokers take over its leaderships.
//
// If the counts are equal before the call, the replica counts of the brokers in a zone differ by at
// most one afterwards. If all zones have the same size, this also holds for the leadership counts of
// all brokers.
func Assign(shards, rf int, brokers []Broker) [][]stream.NodeID {
	a := assigner{brokers: slices.Clone(brokers), pairs: make(map[pair]int)}
	slices.SortFunc(a.brokers, func(x, y Broker) int { return cmp.Compare(x.Node, y.Node) })
	rf = min(rf, len(brokers))
	placed := make([][]stream.NodeID, shards)
	if rf <= 0 {
		return placed
	}
	for range shards {
		a.picks = append(a.picks, a.pick(rf))
	}
	a.choose()
	a.even()
	for i := range placed {
		placed[i] = a.order(i)
	}
	return placed
}

type assigner struct {
	brokers []Broker     // sorted by node; the counts include the new shards
	picks   [][]int      // for each shard, the positions of its brokers in brokers
	leaders []int        // for each shard, the position of its leader in brokers
	led     [][]int      // for each broker, the positions of the shards that it leads
	pairs   map[pair]int // number of shards with this leader and this next leader
}

type pair struct{ leader, next int }

// pick chooses the brokers of the next shard and returns their positions.
func (a *assigner) pick(rf int) []int {
	var picked []int
	inZone := make(map[string]int)
	for range rf {
		best := -1
		for i, b := range a.brokers {
			if slices.Contains(picked, i) {
				continue
			}
			if best < 0 || a.before(b, a.brokers[best], inZone) {
				best = i
			}
		}
		picked = append(picked, best)
		inZone[a.brokers[best].Zone]++
		a.brokers[best].Replicas++
	}
	return picked
}

func (a *assigner) before(x, y Broker, inZone map[string]int) bool {
	return cmp.Or(
		cmp.Compare(inZone[x.Zone], inZone[y.Zone]),
		cmp.Compare(x.Replicas, y.Replicas),
		cmp.Compare(x.Leaders, y.Leaders),
		cmp.Compare(x.Node, y.Node)) < 0
}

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
