package placement

import (
	"cmp"
	"slices"

	"shardstream/stream"
)

// Shard describes a shard to the functions of this package.
type Shard struct {
	ID       stream.ShardID
	Factor   int       // how many replicas the shard should have
	Replicas []Replica // in the order of the Placer, which elections follow
	Closed   bool      // the shard takes no more records; only FollowLoad reads it
	Bytes    int64     // of one replica; 0 if unknown
	Urgency  Urgency   // only Repair reads it
}

// Replica describes one of a shard's replicas.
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
