package replica

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file has how a new leader gets the committed records that it may lack if the shard has a spare.

// fetchBytes is about the most bytes of batches in one answer to a Fetch.
const fetchBytes = 1 << 20

// compare ends the comparison once the leader has all that enough members have to offer. Otherwise it
// fetches from a member whose log continues its own.
//
// At most spare members lack a committed record, so one of spare+1 has it. And the members that have
// adopted this epoch leave the previous leader too few disks for another commit.
func (r *Replica) compare() {
	l, own := r.lead, r.summary()
	witnesses := 0
	var source *cursor
	for _, c := range l.cursors {
		switch {
		case c.state != replied || c.damaged || !slices.Contains(l.inSync.members, c.replica):
		case !continues(own, *c.theirs):
			witnesses++
		case source == nil || c.handAt > source.handAt: // the member that has answered last is alive
			source = c
		}
	}
	if witnesses >= l.inSync.spare {
		r.role, l.epochStart = leading, own.end
		for _, c := range l.cursors {
			if c.state == replied {
				r.cut(c)
			}
		}
		return
	}
	if source == nil {
		return
	}
	if start := source.theirs.start; start > own.end { // the records in between have expired
		r.repeats.cut(0)
		if r.log.Restart(start, r.onDurable) != nil {
			return // the log is closed or has failed
		}
		r.hw = start
		r.compare()
		return
	}
	source.sendFetch = true
	r.env.PushReady(source.node, Tail, r)
}

// HandleFetched appends the batches that a member has sent. If the log refuses them, Tick shakes hands again.
func (r *Replica) HandleFetched(from stream.NodeID, m *pb.Fetched) {
	r.mu.Lock()
	defer r.unlock()
	c := r.cursorFor(from, m.Epoch, m.Replica)
	if c == nil || r.role != comparing || c.state != replied || c.session != m.Session || c.incarnation != m.Incarnation ||
		!continues(r.summary(), *c.theirs) { // batches of another member may have come first
		return
	}
	before := r.log.End()
	for _, raw := range m.Batches {
		if b := stream.Batch(raw); len(b) >= stream.BatchHeaderSize && b.Base() == r.log.End() && r.store(b) != nil {
			break
		}
	}
	if r.log.End() > before {
		c.handAt = r.env.Elapsed()
		r.compare()
	}
}

// HandleFetch makes the next FillAnswer send batches to a leader that has not asked for a cut yet.
func (r *Replica) HandleFetch(from stream.NodeID, m *pb.Fetch) {
	r.mu.Lock()
	defer r.unlock()
	if r.attached(from, stream.Epoch(m.Epoch), m.Session) && !r.up.cutting && !r.up.reconciled {
		r.up.fetching, r.up.fetchFrom = true, stream.Offset(m.From)
		r.env.AnswerReady(from, r)
	}
}

// fillFetched answers a Fetch. It releases the lock, because the batches may be on the disk only.
func (r *Replica) fillFetched(f *pb.AnswerFrame) {
	r.up.fetching = false
	from, end := r.up.fetchFrom, r.log.End()
	m := &pb.Fetched{
		StreamId: uint64(r.key.Shard.Stream), Shard: r.key.Shard.Number, Epoch: uint32(r.epoch), Replica: uint64(r.key.Replica),
		Incarnation: r.incarnation, Session: r.up.session,
	}
	r.mu.Unlock()
	batches, err := r.log.Read(from, end, fetchBytes)
	r.mu.Lock()
	if err != nil || r.role != following || r.up.session != m.Session { // another leader may have changed the log
		return
	}
	for _, b := range batches {
		m.Batches = append(m.Batches, b)
	}
	f.Fetched = append(f.Fetched, m)
}
