package placement

import (
	"cmp"
	"slices"

	"shardstream/stream"
)

// Place is a new replica of a shard on a broker.
type Place struct {
	Shard stream.ShardID
	Node  stream.NodeID
}

// Limits bounds the new replicas that Repair and Mover.Moves return.
type Limits struct {
	Total     int // new replicas in one call
	PerBroker int // replicas that a broker copies at a time, including those of earlier calls
}

// Repair returns new replicas for shards that have fewer than Factor replicas, not counting lost
// replicas. Each call adds at most one replica to a shard. The shards that lack most come first.
// brokers lists the brokers that may get replicas, and underway has the number of replicas that each
// broker is still copying.
//
// A new replica goes to the zone that has the fewest replicas of the shard. There it goes to a broker
// that is in a group with most of the other replicas, and then to the one with the fewest replicas. If
// all such brokers are busy, the shard waits, because a replica elsewhere would have to move again.
func Repair(shards []Shard, groups []Group, brokers []Broker, underway map[stream.NodeID]int, limits Limits) []Place {
	shards = slices.SortedFunc(slices.Values(shards), func(x, y Shard) int {
		return cmp.Or(cmp.Compare(y.missing(), x.missing()), compareIDs(x.ID, y.ID))
	})
	r := repairer{
		groups: indexGroups(groups), brokers: sortBrokers(brokers),
		busy: make(map[stream.NodeID]int), limit: limits.PerBroker,
	}
	for _, b := range brokers {
		r.busy[b.Node] = underway[b.Node]
	}
	var places []Place
	for _, sh := range shards {
		if sh.missing() <= 0 || len(places) >= limits.Total {
			break
		}
		if node, ok := r.place(sh); ok {
			places = append(places, Place{sh.ID, node})
		}
	}
	return places
}

func (s Shard) missing() int {
	present := 0
	for _, r := range s.Replicas {
		if !r.Lost {
			present++
		}
	}
	return s.Factor - present
}

type repairer struct {
	groups  groupIndex
	brokers []Broker              // sorted by node; the counts include the new replicas
	busy    map[stream.NodeID]int // how many replicas each broker is copying
	limit   int                   // a broker that copies this many replicas gets no more
}

func (r *repairer) place(sh Shard) (stream.NodeID, bool) {
	inZone := make(map[string]int)
	mates := make(map[stream.NodeID]int) // the most replicas of the shard that one group of a broker has
	for _, old := range sh.Replicas {
		if old.Lost {
			continue
		}
		inZone[old.Zone]++
		for _, g := range r.groups.of[old.Node] {
			for _, node := range r.groups.all[g] {
				mates[node] = max(mates[node], sh.overlap(r.groups.all[g]))
			}
		}
	}
	best := -1
	for i, b := range r.brokers {
		// Lost replicas count here, because they may come back.
		if slices.ContainsFunc(sh.Replicas, func(old Replica) bool { return old.Node == b.Node }) {
			continue
		}
		if best < 0 || cmp.Or(
			cmp.Compare(inZone[b.Zone], inZone[r.brokers[best].Zone]),
			-cmp.Compare(mates[b.Node], mates[r.brokers[best].Node]),
			compareBool(r.busy[b.Node] >= r.limit, r.busy[r.brokers[best].Node] >= r.limit),
			cmp.Compare(b.Replicas, r.brokers[best].Replicas),
			cmp.Compare(b.Leaders, r.brokers[best].Leaders)) < 0 {
			best = i
		}
	}
	if best < 0 || r.busy[r.brokers[best].Node] >= r.limit {
		return "", false
	}
	b := &r.brokers[best]
	b.Replicas++
	r.busy[b.Node]++
	return b.Node, true
}

func compareBool(x, y bool) int {
	switch {
	case x == y:
		return 0
	case y:
		return -1
	}
	return 1
}
