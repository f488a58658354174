package replica

import (
	"slices"
	"time"

	"shardstream/stream"
)

// This file has a leader's part in the handling of slow followers. Package gray decides which nodes are slow, from the waits
// that leaders report here.
//
// A follower that would slow down puts is barred: it still gets all batches, but stays out of the in-sync set. The bar yields
// while the follower is required, because the shard would otherwise have too few members or could not finish a move.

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

// isBarred reports whether a follower may join the in-sync set only if the shard requires it.
func (r *Replica) isBarred(c *cursor, now time.Duration) bool {
	return now < c.barredUntil || r.isOutlier(c)
}

// isRequired reports whether a follower belongs in the in-sync set even if it slows down puts. That is so if too few other
// members will stay up, or if a move waits for the follower. There are two exceptions:
//   - A follower that has stalled even while it was required (isBarStrict) returns early only if puts can't commit without
//     it.
//   - A member on a slow node is not required if a caught-up follower can take its place.
func (r *Replica) isRequired(c *cursor, now time.Duration) bool {
	isMember := slices.Contains(r.lead.inSync.members, c.replica)
	running, lasting := r.membersWithout(c)
	if !isMember && c.isBarStrict && now < c.barredUntil {
		return running < r.view.MinInSync
	}
	if isMember && r.env.IsSlow(c.node) {
		lasting += r.replacements(now)
	}
	return lasting < r.view.MinInSync || r.completesMove(c, now)
}

// membersWithout counts the other members of the in-sync set. A running member's broker is neither down nor stopping. A
// lasting member's broker is not in maintenance either.
func (r *Replica) membersWithout(c *cursor) (running, lasting int) {
	for _, m := range r.view.Members {
		if m.ID == c.replica || !m.Eligible || !slices.Contains(r.lead.inSync.members, m.ID) {
			continue
		}
		running++
		if !m.Maintenance {
			lasting++
		}
	}
	return running, lasting
}

// replacements counts the followers outside the in-sync set that could take the place of a slow member, even if they are barred.
func (r *Replica) replacements(now time.Duration) (n int) {
	for _, m := range r.view.Members {
		c := r.lead.cursorOf(m.ID)
		isOutside := c != nil && !slices.Contains(r.lead.inSync.members, m.ID)
		if isOutside && !m.Maintenance && !r.env.IsSlow(c.node) && r.isCaughtUp(c, now) {
			n++
		}
	}
	return n
}

// completesMove reports whether the controller waits for a follower to join, so that it can drop another replica. While a
// copy is still running, the follower would slow down puts for nothing. A copy to a full disk does not count as running.
func (r *Replica) completesMove(c *cursor, now time.Duration) bool {
	isCopying := func(other *cursor) bool {
		isMember := slices.Contains(r.lead.inSync.members, other.replica)
		return !isMember && other.eligible && other.durable >= other.mustReach && !r.isCaughtUp(other, now)
	}
	return slices.Contains(r.view.MoveTargets, c.replica) && !slices.ContainsFunc(r.lead.cursors, isCopying)
}

// isCaughtUp reports whether a follower could join the in-sync set if commits paused for at most lagLimit.
func (r *Replica) isCaughtUp(c *cursor, now time.Duration) bool {
	keepsUp := c.lane == Recent && c.pace.isKept
	return c.mayJoin(now) && (c.durable >= r.hw || keepsUp)
}

// isCatchingUp reports whether a follower gets old batches, or is barred and also too far behind to join.
func (r *Replica) isCatchingUp(c *cursor, now time.Duration) bool {
	isOutside := c.eligible && c.acked && !slices.Contains(r.lead.inSync.members, c.replica)
	return c.lane == CatchUp || (isOutside && r.isBarred(c, now) && !r.isCaughtUp(c, now))
}

// pace measures again and again how long a follower takes to reach the end of the leader's log.
type pace struct {
	end      stream.Offset // of the leader's log, when the running measurement began
	since    time.Duration
	isKept   bool          // neither the last measurement nor the running one has taken lagLimit
	missedAt time.Duration // the last time at which isKept was false
}

func (p *pace) measure(durable, end stream.Offset, now time.Duration) {
	if !p.isKept {
		p.missedAt = now
	}
	inTime := now-p.since < lagLimit
	if durable >= p.end {
		p.end, p.since, p.isKept = end, now, inTime
	} else if !inTime {
		p.isKept = false
	}
}

// steadyAfter is the time after which a follower that keeps pace is not expected to come any closer by itself.
const steadyAfter = 10 * time.Second

// ticksToAwait returns for how many ticks the high watermark should wait for a follower, so that it can join. In a busy
// shard, a slower follower would otherwise never reach the high watermark. Puts wait meanwhile, so the time depends on the
// case:
//   - A required follower that is caught up gets lagLimit.
//   - A follower that is at most one tick behind gets awaitTicks.
//   - A follower that has kept pace for steadyAfter, but never comes that close, gets lagLimit.
//   - Any other follower gets 0.
func (r *Replica) ticksToAwait(c *cursor, now time.Duration) int {
	switch {
	case r.isCaughtUp(c, now) && r.isRequired(c, now):
		return int(lagLimit / TickEvery)
	case c.durable >= r.lead.tickedHW:
		return awaitTicks
	case r.isCaughtUp(c, now) && now-max(c.pace.missedAt, c.handshakeAt) >= steadyAfter:
		return int(lagLimit / TickEvery)
	}
	return 0
}
