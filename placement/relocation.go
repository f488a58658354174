package placement

import (
	"slices"

	"shardstream/stream"
)

// A Relocation is the planned move of a shard to a group.
type Relocation struct {
	Shard
	To Group
}

// Added returns the brokers that must copy the shard.
func (r Relocation) Added() []stream.NodeID { return slices.DeleteFunc(slices.Clone(r.To), r.has) }

// Start returns the new replicas of those moves that can begin now, and the moves that must wait.
func (c *Copier) Start(moves []Relocation) (places []Place, waiting []Relocation) {
	space := c.limits.Space
	for _, move := range moves {
		added := move.Added()
		if c.isExhausted() || slices.ContainsFunc(added, c.isBusy) || !space.fits(move.Bytes, CopyLimit, added...) {
			waiting = append(waiting, move)
			continue
		}
		for _, node := range added {
			c.begin(move.Shard, node)
			places = append(places, Place{move.ID, node})
		}
	}
	if len(c.slots) == 0 { // otherwise the running moves may free the space
		for _, move := range waiting {
			space.await(move.Bytes, CopyLimit, move.Added()...)
		}
	}
	return places, waiting
}

// Homes returns the groups in which all brokers have a replica of the shard that needs no replacement.
func Homes(sh Shard, groups []Group) (homes []Group) {
	for _, g := range groups {
		if len(g) == sh.Factor && sh.overlap(g) == sh.Factor {
			homes = append(homes, g)
		}
	}
	return homes
}
