package replica

import (
	"slices"
	"time"

	"shardstream/stream"
)

// This file has a leader's part in the handling of slow followers. The cluster decides which nodes are slow.

// A Wait is the time that a follower has taken to acknowledge a batch, or has taken so far.
type Wait struct {
	Now, Took time.Duration
	Lane      Lane
	// Peer is the node of the shard's fastest other follower, or empty. PeerTook is what that follower takes at present.
	Peer     stream.NodeID
	PeerTook time.Duration
}

func (r *Replica) reportWait(c *cursor, took, now time.Duration) {
	w := Wait{Now: now, Took: took, Lane: c.lane}
	for _, other := range r.lead.cursors {
		if other == c || !other.keepsUp() {
			continue
		}
		takes := other.ackTook
		if len(other.inFlight) > 0 {
			takes = max(takes, now-other.inFlight[0].at)
		}
		if w.Peer == "" || takes < w.PeerTook {
			w.Peer, w.PeerTook = other.node, takes
		}
	}
	r.env.Waited(c.node, w)
}

// keepsUp reports whether the follower runs and gets new batches.
func (c *cursor) keepsUp() bool { return c.eligible && c.state == pushing && c.lane == Recent }

// isOutlier reports whether a follower is on a slow node, and the shard has a better one.
func (r *Replica) isOutlier(c *cursor) bool {
	return r.env.IsSlow(c.node) && slices.ContainsFunc(r.lead.cursors, func(other *cursor) bool {
		return other.keepsUp() && !r.env.IsSlow(other.node)
	})
}

// isBarred reports whether a follower may join the in-sync set only if writes need it.
func (r *Replica) isBarred(c *cursor, now time.Duration) bool {
	return now < c.barredUntil || r.isOutlier(c)
}
