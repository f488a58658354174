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

// Limits bounds the new replicas that Repair and Start return.
type Limits struct {
	Total     int    // new replicas in one call
	PerBroker int    // replicas that a broker copies at a time, including those of earlier calls
	Space     *Space // gets the copies that begin, and those that do not fit
}

// Repair returns new replicas for shards that have fewer than Factor replicas, not counting lost
// replicas. Each call adds at most one replica to a shard. The most urgent shards come first, and then those that lack most.
// brokers lists the brokers that may get replicas, and underway has the number of replicas that each
// broker is still copying.
//
// A new replica goes to the zone that has the fewest replicas of the shard. There it goes to a broker
// that is in a group with most of the other replicas, and then to the one with the fewest replicas. If
// all such brokers are busy, the shard waits, because a replica elsewhere would have to move again.
//
// A slow broker is the last choice among equally good zones.
//
// Brokers without room do not count. But a planned copy waits for room instead of going to a worse zone.
func Repair(shards []Shard, groups []Group, brokers []Broker, underway map[stream.NodeID]int, limits Limits) []Place {
	shards = slices.SortedFunc(slices.Values(shards), func(x, y Shard) int {
		return cmp.Or(cmp.Compare(y.Urgency, x.Urgency), cmp.Compare(y.missing(), x.missing()), compareIDs(x.ID, y.ID))
	})
	r := repairer{
		groups: indexGroups(groups), brokers: sortBrokers(brokers),
		busy: make(map[stream.NodeID]int), limit: limits.PerBroker, space: limits.Space,
	}
	for _, b := range brokers {
		r.busy[b.Node] = underway[b.Node]
	}
	var places []Place
	for _, sh := range shards {
		if sh.missing() <= 0 || len(places) >= limits.Total {
			continue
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
	space   *Space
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
	// Small differences of usage say less about the future than the number of replicas does.
	fill := func(b *Broker) int { return int(20 * r.space.disk(b.Node).Usage()) }
	isBetter := func(b, than *Broker) bool {
		return than == nil || cmp.Or(
			cmp.Compare(inZone[b.Zone], inZone[than.Zone]),
			compareBool(b.Slow, than.Slow),
			-cmp.Compare(mates[b.Node], mates[than.Node]),
			compareBool(r.busy[b.Node] >= r.limit, r.busy[than.Node] >= r.limit),
			cmp.Compare(fill(b), fill(than)),
			cmp.Compare(b.Replicas, than.Replicas)) < 0
	}
	var ideal, best *Broker // of all brokers, and of those with room
	for i := range r.brokers {
		b := &r.brokers[i]
		// Lost replicas count here, because they may come back.
		if slices.ContainsFunc(sh.Replicas, func(old Replica) bool { return old.Node == b.Node }) {
			continue
		}
		if isBetter(b, ideal) {
			ideal = b
		}
		if r.space.fits(sh.Bytes, r.space.limitFor(sh, b.Node), b.Node) && (b == ideal || isBetter(b, best)) {
			best = b
		}
	}
	switch {
	case ideal == nil:
		return "", false
	case best == nil, sh.Urgency == Planned && inZone[best.Zone] > inZone[ideal.Zone]:
		r.space.await(sh.Bytes, r.space.limitFor(sh, ideal.Node), ideal.Node)
		return "", false
	case r.busy[best.Node] >= r.limit:
		return "", false
	}
	best.Replicas++
	r.busy[best.Node]++
	r.space.reserve(sh.Bytes, best.Node)
	return best.Node, true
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
