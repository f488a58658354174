package controller

import (
	"maps"
	"slices"
	"strings"

	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A backlog holds the copies that are running or waiting, and the leaderships that wait to move. Those that wait for the
// same brokers share a queue, so a plan stops at the first that must wait, and visits only those that it begins.
//
// Entries stay when their shards change. The plan that takes an entry must check it.
type backlog struct {
	copying []*pb.Shard // shards with a replica that is catching up

	repairs map[repairKey]*repairQueue        // no queue is empty
	moves   map[string][]placement.Relocation // by the brokers that must copy; no queue is empty
	leaders map[stream.NodeID][]*pb.Shard     // by the broker that should lead them; no queue is empty

	moveSlots int                                // each broker's limit for the moves
	homes     map[stream.ShardID]placement.Group // the destinations that the full plan has chosen
}

// repairKey is equal for shards that have the same priority, and the same brokers to choose from.
type repairKey struct {
	urgency placement.Urgency
	missing int
	nodes   string
}

type repairQueue struct {
	first  placement.Shard // the first shard that was added; it ranks the queue
	shards []*pb.Shard
}

func newBacklog() *backlog {
	return &backlog{
		repairs: make(map[repairKey]*repairQueue),
		moves:   make(map[string][]placement.Relocation),
		leaders: make(map[stream.NodeID][]*pb.Shard),
		homes:   make(map[stream.ShardID]placement.Group),
	}
}

// keyOf returns a map key for sorted brokers.
func keyOf(nodes []stream.NodeID) string { return strings.Join(metadata.NodeIDs(nodes), "\x00") }

func (b *backlog) addRepair(shard *pb.Shard, described placement.Shard) {
	key := repairKey{described.Urgency, described.Missing(), keyOf(metadata.GroupOf(shard))}
	if b.repairs[key] == nil {
		b.repairs[key] = &repairQueue{first: described}
	}
	b.repairs[key].shards = append(b.repairs[key].shards, shard)
}

// takeRepairs removes shards from each queue until one waits. It begins with the most urgent queue.
func (b *backlog) takeRepairs(take func(*pb.Shard) (waits bool)) {
	byUrgency := func(x, y *repairQueue) int { return placement.CompareRepairs(x.first, y.first) }
	for _, q := range slices.SortedFunc(maps.Values(b.repairs), byUrgency) {
		q.shards = takeUntil(q.shards, take)
	}
	maps.DeleteFunc(b.repairs, func(_ repairKey, q *repairQueue) bool { return len(q.shards) == 0 })
}

func (b *backlog) addMove(move placement.Relocation) {
	key := keyOf(move.Added())
	b.moves[key] = append(b.moves[key], move)
}

// takeMoves removes moves from each queue until one waits.
func (b *backlog) takeMoves(take func(placement.Relocation) (waits bool)) {
	for _, key := range slices.Sorted(maps.Keys(b.moves)) {
		b.moves[key] = takeUntil(b.moves[key], take)
		if len(b.moves[key]) == 0 {
			delete(b.moves, key)
		}
	}
}

// takeLeaders removes shards from each broker's queue until one waits.
func (b *backlog) takeLeaders(take func(shard *pb.Shard, to stream.NodeID) (waits bool)) {
	for _, to := range slices.Sorted(maps.Keys(b.leaders)) {
		b.leaders[to] = takeUntil(b.leaders[to], func(shard *pb.Shard) bool { return take(shard, to) })
		if len(b.leaders[to]) == 0 {
			delete(b.leaders, to)
		}
	}
}

// waitingMoves returns the queues of moves. Later calls of takeMoves do not change the result.
func (b *backlog) waitingMoves() [][]placement.Relocation {
	return slices.Collect(maps.Values(b.moves))
}

// takeUntil passes the items of a queue to take until one waits. It returns the queue from that item on.
func takeUntil[T any](queue []T, take func(T) (waits bool)) []T {
	for len(queue) > 0 && !take(queue[0]) {
		queue = queue[1:]
	}
	return queue
}
