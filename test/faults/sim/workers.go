package sim

import (
	"time"

	"shardstream/broker/consumers/queues/dispatch"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	acknowledge = pb.Settlement_ACTION_ACKNOWLEDGE
	hide        = pb.Settlement_ACTION_HIDE
	restore     = pb.Settlement_ACTION_RESTORE
	giveBack    = pb.Settlement_ACTION_RETURN
	gone        = pb.Settlement_ACTION_GONE

	longestTimeout = 5 * time.Second
)

// receive is a worker's call. The worker accepts only the answer to the newest attempt.
type receive struct {
	dead    bool
	limit   uint32
	timeout time.Duration

	id       [16]byte
	attempts uint64
	granted  int  // number of attempts that were granted records
	failed   bool // the newest attempt has failed
	done     bool
	got      []*grant
}

// call is one attempt of a receive at a queue leader.
type call struct {
	dispatch.Call
	of        *receive
	leader    *queueLeader
	grants    []*grant
	submitted int  // event
	abandoned int  // event; 0 if the gateway has not left
	ended     bool // with or without an answer
	answered  bool // the leader has reported success
}

func (q *queue) anyTimeout() time.Duration {
	return []time.Duration{0, 0, 200 * time.Millisecond, time.Second, longestTimeout}[q.rng.IntN(5)]
}

// route sends a message through a random gateway to the node that leads the queue in that gateway's
// metadata. arrive gets nil if the node does not lead.
func (q *queue) route(arrive func(*queueLeader)) {
	meta := q.ledgerIn(q.states[q.gateways[q.rng.IntN(len(q.gateways))]])
	q.post(func() {
		if n := q.nodeOf(stream.NodeID(metadata.LeaderNode(meta))); n != nil {
			arrive(n.queueLeader)
		} else {
			arrive(nil)
		}
	})
}

// poll makes a random worker begin a receive, or repeat its receive.
func (q *queue) poll() {
	i := q.rng.IntN(len(q.workers))
	if r := q.workers[i]; r == nil || r.done {
		q.workers[i] = q.attempt(&receive{dead: i == 0, limit: 1 + q.rng.Uint32N(4), timeout: q.anyTimeout()})
	} else if r.failed || q.chance(20) {
		q.attempt(r)
	}
}

// attempt sends the next attempt of a receive, and returns the receive.
func (q *queue) attempt(r *receive) *receive {
	if r.attempts++; r.attempts == 1 {
		r.id = q.newID()
	}
	r.failed = false
	c := &call{of: r}
	c.Receive = &pb.ReceiveRequest{
		Dead: r.dead, Limit: r.limit, VisibilityMs: uint32(r.timeout.Milliseconds()), Attempt: &pb.Attempt{Id: r.id[:], Number: r.attempts},
	}
	c.Done = func(err error) {
		q.logf("attempt %d of receive %x ends with error %v", c.number(), r.id[:2], err)
		if c.ended, c.answered = true, err == nil; c.answered {
			q.post(func() { q.forward(c) })
		} else if c.awaited() {
			r.failed = true
		}
	}
	q.route(func(l *queueLeader) {
		if l == nil {
			c.Done(stream.NotLeader)
			return
		}
		c.leader, c.submitted, l.calls = l, q.event(), append(l.calls, c)
		l.Submit(&c.Call)
	})
	return r
}

func (c *call) number() uint64 { return c.Receive.Attempt.Number }

// awaited reports whether the worker waits for this attempt.
func (c *call) awaited() bool { return !c.of.done && c.number() == c.of.attempts }

// endWait ends the wait of a receive that has no records yet, or abandons the receive with the
// newest grant.
func (q *queue) endWait() {
	for _, n := range q.nodes {
		if l := n.queueLeader; l != nil && len(l.calls) > 0 {
			q.withdraw(l.calls[q.rng.IntN(len(l.calls))])
		}
	}
	if n := len(q.grants); n > 0 && !q.grants[n-1].call.ended {
		q.abandon(q.grants[n-1].call)
	}
}

func (q *queue) withdraw(c *call) {
	if c.leader.Withdraw(&c.Call) {
		c.ended, c.of.done = true, c.of.done || c.awaited()
	}
}

func (q *queue) abandon(c *call) {
	q.logf("attempt %d of receive %x is abandoned", c.number(), c.of.id[:2])
	c.ended, c.abandoned, c.of.done = true, q.event(), c.of.done || c.awaited()
	c.leader.Abandon(&c.Call)
}

// forward does a gateway's work with the answer to a receive.
func (q *queue) forward(c *call) {
	if c.abandoned == 0 && q.fault(5) {
		q.abandon(c)
	}
	if c.abandoned > 0 || !c.awaited() && q.fault(50) { // the gateway may not notice that the worker has left
		return
	}
	for _, g := range c.grants {
		switch {
		case g.id.offset < q.firstKept(g.id.shard):
			q.settleGrant(g, gone)
		case !c.awaited() || q.fault(10):
			q.settleGrant(g, giveBack)
		default:
			q.logf("a worker gets %v", g)
			g.delivered, c.of.got, q.handles = true, append(c.of.got, g), append(q.handles, g)
			if q.Counts.Deliveries++; c.of.dead {
				q.Counts.DeadLetters++
			}
		}
	}
	c.of.done = c.of.done || c.awaited()
}

// firstKept returns the offset after a shard's expired records.
func (q *queue) firstKept(shard uint32) uint64 {
	if q.expired[shard] > 0 {
		return q.state().Shard(q.streamID, shard).FinalOffset
	}
	return uint64(q.low[shardID(q.streamID, shard)])
}

// work uses one of the recent handles. The handle may be out of date, or used already.
func (q *queue) work() {
	if len(q.handles) == 0 {
		return
	}
	switch g := q.handles[len(q.handles)-1-q.rng.IntN(min(len(q.handles), 8))]; {
	case g.sent[restore] || g.call.of.dead && !g.sent[acknowledge] && q.chance(50):
		q.settleGrant(g, restore)
	case g.sent[acknowledge] || q.chance(30):
		q.settleGrant(g, acknowledge)
	case !g.sent[hide]:
		g.hideFor = q.anyTimeout()
		q.settleGrant(g, hide)
	}
}

// settleGrant sends a settlement, sometimes twice.
func (q *queue) settleGrant(g *grant, action pb.Settlement_Action) {
	s := &pb.Settlement{Action: action, Receipt: g.Receipt, VisibilityMs: uint32(g.hideFor.Milliseconds()), GoneTo: q.firstKept(g.id.shard)}
	until := q.clock + g.hideFor
	q.logf("%s is sent for %v", action, g)
	switch g.sent[action] = true; action {
	case hide:
		g.heldUntil = min(g.heldUntil, until)
	case restore:
		g.heldUntil = min(g.heldUntil, q.clock)
	}
	submit := func(l *queueLeader) {
		if l == nil {
			return
		}
		c := &dispatch.Call{Settle: &pb.SettleRequest{Dead: g.call.of.dead, Settlements: []*pb.Settlement{s}}}
		c.Done = func(err error) {
			q.logf("%s of %v ends with %v, error %v", action, g, c.Outcomes, err)
			if err != nil || c.Outcomes[0] != pb.SettleResponse_OUTCOME_DONE || g.succeeded[action] > 0 || len(l.meta.Recoveries) != g.id.era {
				return
			}
			if g.succeeded[action] = q.event(); action == hide && g.hideFor > 0 && !g.sent[restore] {
				g.heldUntil = until
			}
		}
		l.Submit(c)
	}
	if q.route(submit); q.fault(20) {
		q.route(submit)
	}
}

// drain receives and acknowledges on both paths, until no record has come for longer than any timeout.
// Then it checks the history.
func (q *queue) drain() {
	q.pass(time.Second)
	var paths [2]*receive
	for rounds, last, granted := 0, q.clock, 0; q.clock-last < longestTimeout+2*time.Second; rounds++ {
		for i, r := range paths {
			if r != nil && !r.done && !r.failed {
				continue
			}
			if r != nil {
				for _, g := range r.got {
					q.settleGrant(g, acknowledge)
				}
			}
			paths[i] = q.attempt(&receive{dead: i == 1, limit: 10, timeout: longestTimeout})
		}
		if q.round(healStep + min((q.clock-last)/4, 4*healStep)); len(q.grants) > granted {
			last, granted = q.clock, len(q.grants)
		}
		if rounds > 5000 {
			q.checkHistories()
			q.fail("the queue does not become empty")
		}
	}
	q.checkHistories()
	q.checkDrained()
}
