package replica

import (
	"slices"

	"shardstream/stream"
)

// This file has how a leader chooses the lane for a follower's batches.

// smallBacklog is the most bytes that a returning follower gets on the Recent lane, where they delay other shards' puts.
const smallBacklog = 64 << 10

// laneFor returns the lane for a follower's next batch. Batches that commits wait for are never held back as a backlog.
func (r *Replica) laneFor(c *cursor) Lane {
	if c.next < r.log.RecentStart() || (c.hasBacklog && !r.isNeeded(c)) {
		return CatchUp
	}
	return Recent
}

// deferBatch notes a new batch for a follower that is on the CatchUp lane.
func (r *Replica) deferBatch(c *cursor, bytes int) {
	c.deferred += int64(bytes)
	r.env.Deferred(c.node, bytes, c.next >= r.log.RecentStart())
}

// CatchUpRank orders the shards that a node catches up on, the lowest rank first. Shards whose commits wait for the node come
// first. Quiet shards follow, because they stay in sync at little cost, whereas a busy shard can take any share of the disk.
func (r *Replica) CatchUpRank(node stream.NodeID) int64 {
	r.mu.Lock()
	defer r.unlock()
	if r.lead == nil {
		return 0
	}
	for _, c := range r.lead.cursors {
		if c.node == node && !r.isNeeded(c) {
			return 1 + c.deferred
		}
	}
	return 0
}

// isNeeded reports whether commits wait for a follower, or for a member that is down and that the follower could replace.
func (r *Replica) isNeeded(c *cursor) bool {
	return slices.ContainsFunc(r.lead.commitSet, func(id stream.ReplicaID) bool {
		member := r.lead.cursorOf(id)
		isDown := id != r.key.Replica && (member == nil || !member.eligible)
		return member == c || isDown
	})
}

// isFarBehind reports whether the log has more than smallBacklog bytes after an offset.
func (r *Replica) isFarBehind(next stream.Offset) bool {
	if next < r.log.RecentStart() {
		return true
	}
	batches, _ := r.log.Read(next, r.log.End(), smallBacklog) // from memory
	return len(batches) > 0 && batches[len(batches)-1].End() < r.log.End()
}
