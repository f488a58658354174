package placement

import (
	"maps"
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

// Start returns the new replicas of those moves that can begin now, and the moves that must wait. underway and limits are as
// for Repair, except that the replicas of the last shard may exceed limits.Total.
func Start(moves []Relocation, underway map[stream.NodeID]int, limits Limits) (places []Place, waiting []Relocation) {
	busy := make(map[stream.NodeID]int)
	maps.Copy(busy, underway)
	maps.DeleteFunc(busy, func(_ stream.NodeID, copies int) bool { return copies == 0 })
	isBusy := func(node stream.NodeID) bool { return busy[node] >= limits.PerBroker }
	for _, move := range moves {
		added := move.Added()
		if len(places) >= limits.Total || slices.ContainsFunc(added, isBusy) || !limits.Space.fits(move.Bytes, CopyLimit, added...) {
			waiting = append(waiting, move)
			continue
		}
		for _, node := range added {
			busy[node]++
			limits.Space.reserve(move.Bytes, node)
			places = append(places, Place{move.ID, node})
		}
	}
	if len(busy) == 0 { // otherwise the running moves may free the space
		for _, move := range waiting {
			limits.Space.await(move.Bytes, CopyLimit, move.Added()...)
		}
	}
	return places, waiting
}
