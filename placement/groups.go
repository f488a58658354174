package placement

import (
	"cmp"
	"slices"

	"shardstream/stream"
)

// GroupSize is the number of brokers in a group, and so the number of a shard's replicas.
const GroupSize = 3

// A Group is the sorted brokers that hold a shard together.
type Group []stream.NodeID

// Groups returns the groups for these brokers, the oldest first. With fewer than GroupSize brokers,
// there is one group of all.
//
// Each group spans as many zones as possible. Shards can be divided among the groups so that each
// broker has the share of its weight, as far as the zones allow. Groups overlap only where that needs it,
// and there are at most as many groups as brokers.
//
// Groups keeps the previous groups where it can, and keeps together the brokers that remain of a group.
// If the brokers are the same as before, so is the result.
func Groups(previous []Group, brokers []Broker) []Group {
	if len(brokers) == 0 {
		return nil
	}
	d := newDivider(brokers)
	// remains has the brokers that are left of each incomplete previous group, as positions in d.brokers.
	var remains [][]int
	for _, g := range previous {
		var members []int
		for _, node := range g {
			if i, ok := findBroker(d.brokers, node); ok && d.fits(members, i) {
				members = append(members, i)
			}
		}
		if len(members) == d.size {
			d.add(members)
		} else {
			remains = append(remains, members)
		}
	}
	slices.SortStableFunc(remains, func(x, y []int) int { return cmp.Compare(len(y), len(x)) })
	// Complete the largest remainders first, as often as they can take a part. The final nil forms entirely new groups for the
	// rest.
	for _, members := range append(remains, nil) {
		for d.add(d.complete(members)) {
		}
	}
	return d.groups
}

// A divider forms groups by dividing an imaginary set of all shards among them. All its numbers are fractions of that set: a
// broker's share is how much it should hold, and a group's part is how much the group takes. Only the groups are kept.
//
// Each new group takes the largest part that leaves an even division of the rest possible. After each group, another broker is
// full, or another broker or zone must be in all remaining groups. So few groups suffice.
//
// For example, each of four equal brokers a, b, c and d has the share 3/4. The group abc can take only 1/4, because d needs the
// other 3/4 to reach its share. So d is in all later groups: abd, acd and bcd, with 1/4 each.
type divider struct {
	brokers []Broker // sorted by node
	size    int      // brokers in a group
	perZone int      // the most brokers of one zone in a group

	rest   float64   // the part that no group has yet
	room   []float64 // for each broker, its share less the parts of its groups
	groups []Group
}

// tiny is above the rounding errors of parts, and far below any real part.
const tiny = 1e-9

func newDivider(brokers []Broker) *divider {
	d := &divider{brokers: sortBrokers(brokers), size: min(GroupSize, len(brokers)), rest: 1}
	inZone := make(map[string]int)
	for _, b := range brokers {
		inZone[b.Zone]++
	}
	// Find the lowest limit per zone with which the zones can fill a group.
	for seats := 0; seats < d.size; {
		d.perZone++
		seats = 0
		for _, n := range inZone {
			seats += min(n, d.perZone)
		}
	}
	d.room = shares(d.brokers, d.size, d.perZone)
	return d
}

func (d *divider) positions() []int {
	all := make([]int, len(d.brokers))
	for i := range all {
		all[i] = i
	}
	return all
}

// fits reports whether the broker at position i may join these members.
func (d *divider) fits(members []int, i int) bool {
	return len(members) < d.size && !slices.Contains(members, i) && d.inZone(members, d.brokers[i].Zone) < d.perZone
}

func (d *divider) inZone(members []int, zone string) (n int) {
	for _, i := range members {
		if d.brokers[i].Zone == zone {
			n++
		}
	}
	return n
}

// slack returns, for each zone, how many of its places in the remaining groups the zone can leave unused, weighted by the groups'
// parts. The zone has perZone places in all the rest, and needs enough of them to fill its brokers' room. At a slack of 0, each
// remaining group must have perZone brokers of that zone.
func (d *divider) slack() map[string]float64 {
	slack := make(map[string]float64)
	for i, b := range d.brokers {
		if _, ok := slack[b.Zone]; !ok {
			slack[b.Zone] = float64(d.perZone) * d.rest
		}
		slack[b.Zone] -= d.room[i]
	}
	return slack
}

// complete adds brokers to members until they are a group. It prefers a broker that must be in all remaining groups, because its
// room equals the rest, then a broker of a zone without slack, and then the broker with the most room.
func (d *divider) complete(members []int) []int {
	members = slices.Clone(members)
	slack, order := d.slack(), d.positions()
	slices.SortStableFunc(order, func(x, y int) int {
		return cmp.Or(
			compareBool(d.room[x] < d.rest-tiny, d.room[y] < d.rest-tiny),
			compareBool(slack[d.brokers[x].Zone] > tiny, slack[d.brokers[y].Zone] > tiny),
			compareBool(d.room[y] > d.room[x]+tiny, d.room[x] > d.room[y]+tiny))
	})
	for _, i := range order {
		if d.fits(members, i) {
			members = append(members, i)
		}
	}
	return members
}

// add makes members a group if they can take a part of the rest, and reports whether it did.
//
// The part is limited by each member's room, by the room that each other broker must still fill from the rest, and by the slack
// of each zone whose places the group leaves unused.
func (d *divider) add(members []int) bool {
	part := d.rest
	for i, room := range d.room {
		if !slices.Contains(members, i) {
			room = d.rest - room // the later groups must still be able to fill this broker
		}
		part = min(part, room)
	}
	if part < tiny {
		return false
	}
	for zone, slack := range d.slack() {
		if unused := d.perZone - d.inZone(members, zone); unused > 0 {
			part = min(part, slack/float64(unused))
		}
	}
	if part < tiny {
		return false
	}
	var g Group
	for _, i := range slices.Sorted(slices.Values(members)) {
		g = append(g, d.brokers[i].Node)
		d.room[i] -= part
	}
	d.rest -= part
	d.groups = append(d.groups, g)
	return true
}

func sortBrokers(brokers []Broker) []Broker {
	return slices.SortedFunc(slices.Values(brokers), func(x, y Broker) int { return cmp.Compare(x.Node, y.Node) })
}

// findBroker returns a node's position in brokers, which are sorted by node.
func findBroker(brokers []Broker, node stream.NodeID) (int, bool) {
	return slices.BinarySearchFunc(brokers, node, func(b Broker, node stream.NodeID) int { return cmp.Compare(b.Node, node) })
}
