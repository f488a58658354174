package replica

import (
	"slices"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A new leader may lack committed records in two cases: the shard has a spare, so a commit may have skipped this replica
// (I2), or the replica has just restarted and its disk may have lost writes (Replica.unconfirmed, I29). Such a leader first
// compares its log with the logs that the followers describe in their handshake replies. If a follower's log continues the
// leader's, the leader fetches the rest. Until the comparison ends, it serves no client and truncates no follower.

const (
	// fetchBytes is about the most bytes of batches in one answer to a Fetch.
	fetchBytes = 1 << 20
	// fetchLimit is how long a leader with enough witnesses waits for the next batches of a longer log.
	// Puts wait meanwhile. If that follower answers later, spares decides.
	fetchLimit = 2 * time.Second
)

// compare fetches from a follower whose log continues the leader's. It ends the comparison once no such follower is left, and
// there are enough witnesses. A witness is an intact member whose log has nothing that the leader needs.
//
// As many witnesses as the spare are enough. At most spare members lack a committed record, so the leader or one of its
// witnesses has the record. And these spare+1 members have adopted this epoch, which leaves the previous leader too few disks
// for another commit.
func (r *Replica) compare() {
	l := r.lead
	if r.role != comparing || l.restarting {
		return
	}
	own := r.summary()
	witnesses := 0 // members whose logs have nothing that the leader needs
	var source *cursor
	for _, c := range l.cursors {
		switch {
		case c.state != replied || c.corrupt || !slices.Contains(l.inSync.members, c.replica):
		case !continues(own, *c.theirs):
			witnesses++
		case source == nil || c.handshakeAt > source.handshakeAt: // the member that has answered last is alive
			source = c
		}
	}
	if witnesses >= l.inSync.spare {
		waits := source != nil
		if !waits && r.unconfirmed {
			source, waits = r.otherSource(own)
		}
		if !waits || r.env.Elapsed()-l.fetchedAt >= fetchLimit {
			r.endComparison(own)
			return
		}
	}
	if source == nil || source.fetching {
		return
	}
	if source.theirs.start > own.end {
		r.skipTo(source.theirs.start)
		return
	}
	source.sendFetch, source.fetching = true, true
	r.env.PushReady(source.node, Recent, r)
}

// otherSource reports whether a leader with an unconfirmed log must keep comparing, although no member offers more records. A
// restart can have removed the only intact replica from the in-sync set, so followers outside the set count too. source is
// the follower to fetch from, or nil if the leader only waits.
//
// The leader waits for the replies of all eligible followers: for lostAfter from its election, or only for stallLimit once
// any follower has replied. It waits longer for a follower that is known to have more records. compare ends any wait at
// fetchLimit.
func (r *Replica) otherSource(own logSummary) (source *cursor, waits bool) {
	patience, silent := lostAfter, false
	for _, c := range r.lead.cursors {
		if c.theirs != nil {
			patience = stallLimit
		}
		offers := r.offers(c, own)
		switch {
		case offers && c.state == replied:
			source = c
		case !c.eligible:
		case offers, c.theirs == nil && r.recalled[c.replica] == r.epoch: // it has more, but must respond first
			return nil, true
		case c.theirs == nil:
			silent = true
		}
	}
	if silent && r.env.Elapsed()-r.lead.electedAt < patience {
		return nil, true
	}
	return source, source != nil
}

// endComparison begins to lead, and sends the cuts that have waited for the comparison.
func (r *Replica) endComparison(own logSummary) {
	l := r.lead
	r.role = leading
	l.epochStart, l.elected = own.end, own
	for _, c := range l.cursors {
		if c.state == replied {
			r.truncate(c)
		}
	}
}

// skipTo empties the leader's log, and lets it begin at a member's start, which lies after the leader's end. The records in
// between have been trimmed, so they can't be fetched. The comparison waits until the restart is durable, because the log
// reports the new durable end at once.
func (r *Replica) skipTo(start stream.Offset) {
	l := r.lead
	l.restarting, r.hw = true, start
	r.dedup.truncate(0)
	_ = r.log.Restart(start, func(err error) { // after an error, the log is closed or the process ends
		r.mu.Lock()
		defer r.unlock()
		if err == nil && r.lead == l {
			l.restarting = false
			r.compare()
		}
	})
}

// HandleFetched appends the batches that a follower has sent. If the log refuses them, Tick shakes hands again.
func (r *Replica) HandleFetched(from stream.NodeID, m *pb.Fetched) {
	r.mu.Lock()
	defer r.unlock()
	c := r.cursorFor(from, m.Epoch, m.Replica)
	if c == nil || r.role != comparing || c.state != replied || c.session != m.Session || c.incarnation != m.Incarnation ||
		!r.offers(c, r.summary()) { // batches of another follower may have come first
		return
	}
	c.doublings = 0
	before := r.log.End()
	for _, raw := range m.Batches {
		b := stream.Batch(raw)
		if len(b) < stream.BatchHeaderSize || b.Base() != r.log.End() {
			continue
		}
		// A leader that can't finish comparing deletes no expired records, so a full disk must not stop it.
		if err := r.log.AppendToReserve(b, r.onDurable); err == nil {
			r.noteRequest(b)
		}
	}
	if r.log.End() > before {
		c.handshakeAt = r.env.Elapsed()
		r.lead.fetchedAt = c.handshakeAt
		for _, c := range r.lead.cursors {
			c.fetching = false
		}
		r.compare()
	}
}

// HandleFetch reads batches for a leader that has not asked for a cut yet. It may wait for the disk, without the lock.
func (r *Replica) HandleFetch(from stream.NodeID, m *pb.Fetch) {
	r.mu.Lock()
	defer r.unlock()
	uncut := func() bool {
		return r.attached(from, stream.Epoch(m.Epoch), m.Session) && !r.up.truncating && !r.up.reconciled
	}
	if !uncut() {
		return
	}
	end := r.log.End()
	r.mu.Unlock()
	batches, err := r.log.Read(stream.Offset(m.From), end, fetchBytes)
	r.mu.Lock()
	if err != nil || !uncut() { // another leader may have changed the log
		return
	}
	r.up.fetched = &pb.Fetched{
		StreamId: m.StreamId, Shard: m.Shard, Epoch: m.Epoch, Replica: uint64(r.key.Replica), Incarnation: r.incarnation, Session: m.Session,
	}
	for _, b := range batches {
		r.up.fetched.Batches = append(r.up.fetched.Batches, b)
	}
	r.env.ResponseReady(from, r)
}
