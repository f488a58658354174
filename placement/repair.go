package placement

import (
	"cmp"
	"slices"

	"shardstream/stream"
)

// CompareRepairs orders shards for Repair: the most urgent come first, and then those that lack most replicas.
func CompareRepairs(x, y Shard) int {
	return cmp.Or(cmp.Compare(y.Urgency, x.Urgency), cmp.Compare(y.Missing(), x.Missing()), compareIDs(x.ID, y.ID))
}

// Repair returns the broker for a shard's next replica, or "" if the shard needs or can get none. In that case, waits
// reports whether the shard only waits for other copies to end.
//
// A new replica goes to the zone that has the fewest replicas of the shard. There it goes to a broker
// that is in a group with most of the other replicas, and then to the one with the fewest replicas. If
// all such brokers are busy, the shard waits, because a replica elsewhere would have to move again.
//
// A slow broker is the last choice among equally good zones.
//
// Brokers without room do not count. But a planned copy waits for room instead of going to a worse zone.
func (c *Copier) Repair(sh Shard) (node stream.NodeID, waits bool) {
	if sh.Missing() <= 0 {
		return "", false
	}
	target := c.target(sh)
	if target == nil {
		return "", false
	}
	if c.isExhausted() || c.isBusy(target.Node) {
		return "", true
	}
	target.Replicas++
	c.begin(sh, target.Node)
	return target.Node, false
}

// Missing returns how many replicas the shard lacks. Lost replicas count as missing.
func (s Shard) Missing() int {
	present := 0
	for _, r := range s.Replicas {
		if !r.Lost {
			present++
		}
	}
	return s.Factor - present
}

// target returns the broker for a shard's next replica, or nil if none is left or has room.
func (c *Copier) target(sh Shard) *Broker {
	space := c.limits.Space
	inZone := make(map[string]int)
	mates := make(map[stream.NodeID]int) // the most replicas of the shard that one group of a broker has
	for _, old := range sh.Replicas {
		if old.Lost {
			continue
		}
		inZone[old.Zone]++
		for _, g := range c.groups.of[old.Node] {
			for _, node := range c.groups.all[g] {
				mates[node] = max(mates[node], sh.overlap(c.groups.all[g]))
			}
		}
	}
	// Compare usages in steps of 5 percentage points, because smaller differences say less about a disk's future than its number
	// of replicas does.
	fill := func(b *Broker) int { return int(20 * space.disk(b.Node).Usage()) }
	isBetter := func(b, than *Broker) bool {
		return than == nil || cmp.Or(
			cmp.Compare(inZone[b.Zone], inZone[than.Zone]),
			compareBool(b.Slow, than.Slow),
			-cmp.Compare(mates[b.Node], mates[than.Node]),
			compareBool(c.isBusy(b.Node), c.isBusy(than.Node)),
			cmp.Compare(fill(b), fill(than)),
			cmp.Compare(b.Replicas, than.Replicas)) < 0
	}
	var ideal, best *Broker // of all brokers, and of those with room
	for i := range c.brokers {
		b := &c.brokers[i]
		// Lost replicas count here, because they may come back.
		if slices.ContainsFunc(sh.Replicas, func(old Replica) bool { return old.Node == b.Node }) {
			continue
		}
		if isBetter(b, ideal) {
			ideal = b
		}
		if space.fits(sh.Bytes, space.limitFor(sh, b.Node), b.Node) && (b == ideal || isBetter(b, best)) {
			best = b
		}
	}
	switch {
	case ideal == nil:
		return nil
	case best == nil, sh.Urgency == Planned && inZone[best.Zone] > inZone[ideal.Zone]:
		space.await(sh.Bytes, space.limitFor(sh, ideal.Node), ideal.Node)
		return nil
	}
	return best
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
