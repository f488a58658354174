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
	if c.next < r.log.RecentStart() || c.hasBacklog && !r.isNeeded(c) {
		return CatchUp
	}
	return Recent
}

// isNeeded reports whether commits wait for a follower, or for a member that is down and that the follower could replace.
func (r *Replica) isNeeded(c *cursor) bool {
	return slices.ContainsFunc(r.lead.commitSet, func(id stream.ReplicaID) bool {
		member := r.lead.cursorOf(id)
		return member == c || id != r.key.Replica && (member == nil || !member.eligible)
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
