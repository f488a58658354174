package placement

import (
	"cmp"
	"slices"

	"shardstream/stream"
)

// Spread evens out replicas over zones and brokers. It returns an additional replica
// for each shard that should move. Once the new replica is in sync, the controller drops
// the shard's replica on the fullest broker.
//
// Zones come first: a replica leaves a zone that has at least two more replicas of the shard than
// another zone. Then replicas move from a broker to another broker that has at least two fewer,
// unless that would make the zones less even. If the shards allow it, the counts in each zone
// finally differ by at most one.
//
// shards are all shards of the cluster. A shard moves only if it has exactly Factor replicas and all
// are able. If a shard has one replica too many, Spread does not count the replica that the
// controller will drop. underway and limits are as for Repair.
func Spread(shards []Shard, brokers []Broker, underway map[stream.NodeID]int, limits Limits) []Place {
	s := newSpreader(shards, brokers, underway, limits.PerBroker)
	for _, add := range []func() bool{s.addZoneMove, s.addCountMove} {
		for len(s.places) < limits.Total && add() {
		}
	}
	return s.places
}

type spreader struct {
	repairer
	at     map[stream.NodeID]int // position of each node in brokers
	shards []candidate           // shards that may move
	places []Place
}

type candidate struct {
	Shard
	on     []int          // positions of the brokers that have a replica
	zones  map[string]int // number of replicas in each zone
	leader int            // position of the broker that leads the shard, or -1
	moved  bool
}

func newSpreader(shards []Shard, brokers []Broker, underway map[stream.NodeID]int, limit int) *spreader {
	s := &spreader{at: make(map[stream.NodeID]int)}
	s.brokers = slices.SortedFunc(slices.Values(brokers), func(x, y Broker) int { return cmp.Compare(x.Node, y.Node) })
	s.busy, s.limit = make(map[stream.NodeID]int), limit
	for i := range s.brokers {
		b := &s.brokers[i]
		s.at[b.Node], s.busy[b.Node], b.Replicas = i, underway[b.Node], 0
	}
	shards = slices.SortedFunc(slices.Values(shards), func(x, y Shard) int { return compareIDs(x.ID, y.ID) })
	for _, sh := range shards {
		for _, r := range sh.Replicas {
			if i, known := s.at[r.Node]; known && !r.Lost {
				s.brokers[i].Replicas++
			}
		}
	}
	for _, sh := range shards {
		c := candidate{Shard: sh, zones: make(map[string]int), leader: -1}
		whole := len(sh.Replicas) == sh.Factor
		for _, r := range sh.Replicas {
			i, known := s.at[r.Node]
			if !known || r.Lost {
				whole = false
				continue
			}
			c.on = append(c.on, i)
			c.zones[s.brokers[i].Zone]++
			if r.Leader {
				c.leader = i
			}
			whole = whole && r.Able
		}
		if len(c.on) > sh.Factor {
			s.brokers[s.fullest(c)].Replicas--
		}
		if whole && len(c.on) > 0 {
			s.shards = append(s.shards, c)
		}
	}
	return s
}

// fullest returns the broker that should drop its replica of the shard: in the zone
// with the most replicas of the shard, the broker with the most replicas.
func (s *spreader) fullest(c candidate) int {
	return slices.MinFunc(c.on, func(x, y int) int {
		bx, by := s.brokers[x], s.brokers[y]
		return cmp.Or(-cmp.Compare(c.zones[bx.Zone], c.zones[by.Zone]), -cmp.Compare(bx.Replicas, by.Replicas), cmp.Compare(x, y))
	})
}

// addZoneMove adds one move that spreads a shard over the zones more evenly, and reports whether it
// found such a move.
func (s *spreader) addZoneMove() bool {
	for i := range s.shards {
		c := &s.shards[i]
		if c.moved {
			continue
		}
		from := s.fullest(*c)
		to := s.emptiest(c, func(b Broker) bool { return c.zones[b.Zone]+1 < c.zones[s.brokers[from].Zone] })
		if to >= 0 {
			s.move(c, from, to)
			return true
		}
	}
	return false
}

// emptiest returns the broker that should get the shard, -1 if there is none. It considers brokers
// that don't have the shard, are not busy and satisfy ok. In the zone with the fewest replicas of
// the shard, it chooses the broker with the fewest replicas in total.
func (s *spreader) emptiest(c *candidate, ok func(Broker) bool) int {
	best := -1
	for i, b := range s.brokers {
		if s.busy[b.Node] >= s.limit || slices.Contains(c.on, i) || !ok(b) {
			continue
		}
		if best < 0 || cmp.Or(cmp.Compare(c.zones[b.Zone], c.zones[s.brokers[best].Zone]), cmp.Compare(b.Replicas, s.brokers[best].Replicas)) < 0 {
			best = i
		}
	}
	return best
}

// addCountMove adds one move to the emptiest broker that can take a replica from a broker with at
// least two more. It reports whether it found such a move.
func (s *spreader) addCountMove() bool {
	order := make([]int, len(s.brokers))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(x, y int) int { return cmp.Compare(s.brokers[x].Replicas, s.brokers[y].Replicas) })
	for _, to := range order {
		b := s.brokers[to]
		if s.busy[b.Node] >= s.limit {
			continue
		}
		for _, from := range slices.Backward(order) {
			if s.brokers[from].Replicas < b.Replicas+2 {
				break
			}
			if c := s.movable(from, to); c != nil {
				s.move(c, from, to)
				return true
			}
		}
	}
	return false
}

// movable returns a shard that can move from one broker to another, nil if there is
// none. It prefers a shard that from does not lead.
func (s *spreader) movable(from, to int) (best *candidate) {
	zoneFrom, zoneTo := s.brokers[from].Zone, s.brokers[to].Zone
	for i := range s.shards {
		c := &s.shards[i]
		switch {
		case c.moved || !slices.Contains(c.on, from) || slices.Contains(c.on, to):
		case zoneFrom != zoneTo && c.zones[zoneTo] >= c.zones[zoneFrom]:
		case c.leader != from:
			return c
		case best == nil:
			best = c
		}
	}
	return best
}

func (s *spreader) move(c *candidate, from, to int) {
	c.moved = true
	s.brokers[from].Replicas--
	s.brokers[to].Replicas++
	s.busy[s.brokers[to].Node]++
	s.places = append(s.places, Place{c.ID, s.brokers[to].Node})
}
