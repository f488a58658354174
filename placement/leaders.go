package placement

import (
	"cmp"
	"maps"
	"slices"

	"shardstream/stream"
)

type Shard struct {
	ID       stream.ShardID
	Factor   int       // how many replicas the shard should have
	Replicas []Replica // in the order of the Placer: the first is the preferred leader
	Closed   bool      // the shard takes no more records; only FollowLoad reads it
	Bytes    int64     // of one replica; 0 if unknown
	Urgency  Urgency   // only Repair reads it
}

type Replica struct {
	Node   stream.NodeID
	Zone   string // of the broker; only Repair reads it
	Leader bool
	// Able means that the replica may become leader now: it is in sync and not
	// damaged, and its broker is healthy and not being drained.
	Able bool
	// Lost means that the replica needs a replacement: its data is lost or damaged, or its broker is
	// dead or is leaving the cluster.
	Lost bool
}

// Move is a transfer of a shard's leadership to the replica on another broker.
type Move struct {
	Shard stream.ShardID
	To    stream.NodeID
}

// PreferredLeaders returns the moves that restore the preferred leaderships. The leader of a shard
// should be its first able replica. If a broker would then lead at least two more shards than
// another broker, PreferredLeaders shifts leaderships between the two where it can, directly or
// through other brokers.
//
// The choice does not depend on the current leaders, so a second call after the moves returns
// nothing.
func PreferredLeaders(shards []Shard) []Move {
	shards = sortedByID(shards)
	a := assigner{picks: make([][]int, 0, len(shards)), leaders: make([]int, 0, len(shards))}
	at := make(map[stream.NodeID]int) // position of each node in a.brokers
	a.brokers = ableBrokers(shards, at)
	movable := make([]Shard, 0, len(shards))
	var picks []int // able brokers of all shards, one shard after the other
	for _, sh := range shards {
		first := len(picks)
		for _, r := range sh.Replicas {
			if r.Able {
				picks = append(picks, at[r.Node])
			}
		}
		able := picks[first:len(picks):len(picks)]
		if len(able) == 0 {
			continue // no replica may become leader
		}
		movable = append(movable, sh)
		a.picks = append(a.picks, able)
		a.leaders = append(a.leaders, able[0])
		a.brokers[able[0]].Leaders++
	}
	a.even()
	var moves []Move
	for i, sh := range movable {
		to := a.brokers[a.leaders[i]].Node
		if !slices.ContainsFunc(sh.Replicas, func(r Replica) bool { return r.Leader && r.Node == to }) {
			moves = append(moves, Move{sh.ID, to})
		}
	}
	return moves
}

// ableBrokers returns the brokers that have able replicas, sorted by node, and puts
// their positions into at.
func ableBrokers(shards []Shard, at map[stream.NodeID]int) []Broker {
	for _, sh := range shards {
		for _, r := range sh.Replicas {
			if r.Able {
				at[r.Node] = 0
			}
		}
	}
	var brokers []Broker
	for i, node := range slices.Sorted(maps.Keys(at)) {
		brokers = append(brokers, Broker{Node: node})
		at[node] = i
	}
	return brokers
}

// sortedByID returns the shards in the order of their ids. It does not change its argument.
func sortedByID(shards []Shard) []Shard {
	byID := func(x, y Shard) int { return compareIDs(x.ID, y.ID) }
	if slices.IsSortedFunc(shards, byID) {
		return shards
	}
	return slices.SortedFunc(slices.Values(shards), byID)
}

func compareIDs(x, y stream.ShardID) int {
	return cmp.Or(cmp.Compare(x.Stream, y.Stream), cmp.Compare(x.Number, y.Number))
}
