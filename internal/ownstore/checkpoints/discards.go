package checkpoints

import pb "shardstream/proto/shardstream/v1"

// A mapping discards a failing batch either automatically, or because a user has asked to skip it. DiscardedMs is the time of the
// last discard of either kind. That discard was a skip if SkippedMs equals DiscardedMs, and only then does AutomaticDiscardMs
// count: it preserves the time of the last automatic discard.

// NoteDiscard sets the time of a shard's last discard. skipped means that a user has requested the discard.
func NoteDiscard(c *pb.MappingCheckpoint, nowMs int64, skipped bool) {
	if skipped {
		c.AutomaticDiscardMs, c.SkippedMs = LastAutomaticDiscard(c), nowMs
	} else {
		c.AutomaticDiscardMs, c.SkippedMs = 0, 0
	}
	c.DiscardedMs = nowMs
}

// LastAutomaticDiscard returns the time of the last discard that was not a skip, in Unix ms, or 0.
func LastAutomaticDiscard(c *pb.MappingCheckpoint) int64 {
	if c.SkippedMs == c.DiscardedMs {
		return c.AutomaticDiscardMs
	}
	return c.DiscardedMs
}
