package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// recordID identifies the history of one record.
type recordID struct {
	shard  uint32
	offset uint64
	reuses int // how many recoveries have given the offset to another record
	era    int // the number of the ledger's recoveries; only Q1 holds across them
}

// grant is one record in the result of a call. The checks know only calls and their results, and
// neither the leader's state nor the ledger's entries. If the call was not answered, the grant may or
// may not have taken effect.
type grant struct {
	*pb.Delivery
	id    recordID
	call  *call
	event int
	at    time.Duration
	entry stream.Offset // the ledger's end before the grant
	low   stream.Offset // the ledger's start at the grant

	delivered bool          // to a worker
	heldUntil time.Duration // the worker can rely on being the only holder until then
	hideFor   time.Duration
	sent      [gone + 1]bool // by action
	succeeded [gone + 1]int  // by action: the event of the first success, or 0
}

func (g *grant) String() string {
	return fmt.Sprintf("record %d/%d (count %d, attempt %d of receive %x, at %v)", g.id.shard, g.id.offset, g.Count, g.call.number(), g.call.of.id[:2], g.at)
}

// before reports whether an event has occurred before the grant. Event 0 has not occurred.
func before(event int, g *grant) bool { return 0 < event && event < g.event }

// identify returns the record that an offset has in the metadata at an index in world.states.
func (q *queue) identify(index int, shard uint32, offset uint64) recordID {
	id := recordID{shard: shard, offset: offset, era: len(q.ledgerIn(q.states[index]).Recoveries)}
	for _, r := range q.states[index].Shard(q.streamID, shard).GetRecoveries() {
		if r.BehindEnd && r.Start <= offset {
			id.reuses++
		}
	}
	return id
}

func (q *queue) beforeStart(id recordID) bool {
	return id.shard == 0 && id.reuses == 0 && id.offset < q.Queue.Start
}

// noteGrants adds the records that a Step has granted to a call to their histories.
func (q *queue) noteGrants(c *call, entry stream.Offset) {
	for _, d := range c.Deliveries {
		id := q.identify(c.leader.seen, d.Receipt.Shard, d.Receipt.Offset)
		g := &grant{Delivery: d, id: id, call: c, event: q.event(), at: q.clock, entry: entry, low: q.low[q.ledger], heldUntil: q.clock + c.of.timeout}
		q.logf("%s grants %v", c.leader.log.Key(), g)
		_, exists := q.committed[shardID(q.streamID, id.shard)][stream.Offset(id.offset)]
		switch {
		case !exists && id == q.identify(len(q.states)-1, id.shard, id.offset):
			q.fail("Q3: %v is not committed in its shard", g)
		case q.beforeStart(id):
			q.fail("Q1: %v is before the queue's start", g)
		case slices.ContainsFunc(c.grants, func(other *grant) bool { return other.id == id }):
			q.fail("Q4: one answer has %v twice", g)
		case len(c.grants) == int(c.of.limit):
			q.fail("%v exceeds the limit of its receive", g)
		}
		c.grants, q.grants, q.histories[id] = append(c.grants, g), append(q.grants, g), append(q.histories[id], g)
	}
	if len(c.grants) > 0 {
		c.of.granted++
	}
}

// sinceAnswered returns the end of a history, from the last answered grant on. One of these grants is
// the record's newest. certain is false if no grant was answered.
func sinceAnswered(history []*grant) (candidates []*grant, certain bool) {
	for i, g := range slices.Backward(history) {
		if g.call.answered {
			return history[i:], true
		}
	}
	return history, false
}

// checkHistories checks each answered grant against the earlier grants of its record.
func (q *queue) checkHistories() {
	for _, g := range q.grants {
		if !g.call.answered {
			continue
		}
		history := q.histories[g.id]
		earlier := history[:slices.Index(history, g)]
		for i, p := range earlier {
			if before(p.succeeded[acknowledge], history[i+1]) {
				q.fail("Q2: %v comes after the acknowledgement of %v", g, p)
			}
			if p.delivered && g.at < p.heldUntil {
				q.fail("Q4: %v comes while a worker holds %v until %v", g, p, p.heldUntil)
			}
		}
		if limit := q.Queue.MaxReceives; g.call.of.dead != (limit > 0 && g.Count > limit) {
			q.fail("Q5: %v is on the wrong path for MaxReceiveCount %d", g, limit)
		}
		candidates, certain := sinceAnswered(earlier)
		isFirst := !certain && (g.Count == 1 || g.id.era > 0)
		if !isFirst && !slices.ContainsFunc(candidates, func(p *grant) bool { return countFollows(p, g) }) {
			q.fail("Q5: %v has the wrong count after %v", g, candidates)
		}
	}
}

// countFollows reports whether g has the right count if p is the previous grant of its record.
func countFollows(p, g *grant) bool {
	repeats := p.call.of == g.call.of && p.call.number() < g.call.number()
	switch {
	case g.Count == 1 && p.sent[restore]:
		return true
	case g.Count == p.Count:
		return repeats || p.sent[giveBack] || before(p.call.abandoned, g)
	case before(p.succeeded[restore], g), before(p.succeeded[giveBack], g), before(p.call.abandoned, g) && p.call.leader == g.call.leader:
		return false
	case repeats && g.call.of.granted == 2 && p.event < g.call.submitted && g.at-p.at < 30*time.Second && g.low <= p.entry:
		return false // the leader must know that p has reached nobody
	}
	return g.Count == p.Count+1
}

// checkDrained checks that each record has expired, or that a worker has acknowledged its newest delivery.
func (q *queue) checkDrained() {
	for _, sh := range q.state().Shards(q.streamID) {
		for _, o := range slices.Sorted(maps.Keys(q.committed[shardID(q.streamID, sh.Number)])) {
			id := q.identify(len(q.states)-1, sh.Number, uint64(o))
			if id.offset < q.firstKept(id.shard) || q.beforeStart(id) {
				continue
			}
			candidates, certain := sinceAnswered(q.histories[id])
			for id.era--; !certain && id.era >= 0; id.era-- {
				candidates = slices.Concat(candidates, q.histories[id])
			}
			if !slices.ContainsFunc(candidates, func(g *grant) bool { return g.sent[acknowledge] }) {
				q.fail("Q1: record %d/%d does not come, and nobody has acknowledged its last grant: %v", id.shard, o, candidates)
			}
		}
	}
	l := q.leader()
	if held := l.held.Load(); held != 0 {
		q.fail("Q8: the empty queue keeps %d records", held)
	}
	// An empty queue has at most four runs for each shard.
	if s := l.log.Status(); int(s.End-s.Start) > q.Queue.Limits.LedgerRuns+16*len(q.state().Shards(q.streamID)) {
		q.fail("Q8: the ledger of the empty queue has %d entries", s.End-s.Start)
	}
}

// leader returns the queue's leader in a cluster without faults.
func (q *queue) leader() *queueLeader {
	n, _ := q.leaderOf(q.ledgerIn(q.state()))
	if n == nil || n.queueLeader == nil {
		q.fail("the queue has no leader")
	}
	return n.queueLeader
}
