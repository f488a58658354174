package replica

import (
	"slices"
	"time"
)

// This file decides when a member gets new batches late. If the shard has a spare, a commit can do without one follower, the
// late member. The other members are prompt. The late member gets its batches with the next high watermark
// (Env.WatermarkReady), so it syncs and responds once for many puts. Wrong decisions can make writes slow, but can't lose
// records.

// HedgeEvery is the time between two calls of Hedge, and how long a put waits for the prompt members
// before the late member gets its batch too.
const HedgeEvery = 3 * time.Millisecond

// chooseLate sets l.late to the member with the greatest node id, or to nil if the shard has no spare. All shards that this
// node leads on the same brokers thus choose the same node, which saves that node's syncs.
func (l *leadership) chooseLate() {
	l.late = nil
	for _, c := range l.cursors {
		if l.inSync.spare > 0 && slices.Contains(l.inSync.members, c.replica) && (l.late == nil || c.node > l.late.node) {
			l.late = c
		}
	}
}

// pushOrDelay has new batches sent to a follower: at once, or late if the other members keep up.
func (r *Replica) pushOrDelay(c *cursor) {
	if c != r.lead.late || c.lane != Recent || !r.promptKeepUp() {
		r.env.PushReady(c.node, c.lane, r)
		return
	}
	r.env.WatermarkReady(c.node, Recent, r)
	if !r.hedging {
		r.hedging = true
		r.env.NeedHedge(r)
	}
}

// promptKeepUp reports whether the last commit did without the late member, and the next one can.
func (r *Replica) promptKeepUp() bool {
	l := r.lead
	for _, id := range l.inSync.members {
		if end, known := r.durableEnd(id); id != l.late.replica && (!known || end < r.hw) {
			return false
		}
	}
	return l.next.members == nil
}

// Hedge sends the late member its batches if a put has waited too long. The caller must call Hedge
// every HedgeEvery until it returns false.
func (r *Replica) Hedge() bool {
	r.mu.Lock()
	defer r.unlock()
	l := r.lead
	r.hedging = l != nil && l.late != nil && l.first != nil
	if r.hedging && r.env.Elapsed()-l.first.since >= HedgeEvery {
		r.env.PushReady(l.late.node, l.late.lane, r)
		r.hedging = false // until the next batch
	}
	return r.hedging
}
