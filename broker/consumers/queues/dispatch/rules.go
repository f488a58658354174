package dispatch

import (
	"slices"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file has the rules of a queue: which records a receive gets, and what a settlement does to a record. They work
// on runs, which are ranges of offsets with the same status (state.go). A grant is one delivery to a receive, and a
// mark is a shard leader's report of which offsets it has.

// MaxHidden is how long a record can stay hidden after its receive (Q6).
const MaxHidden = 12 * time.Hour

// followShards brings the state in line with the stream: its shards, recoveries and expired records.
func (l *Leader) followShards() {
	l.changed = false
	recovered, next := false, metadata.NextNumber(l.cfg.Shards)
	for _, h := range slices.Clone(l.shards) {
		if _, found := metadata.ShardIndex(l.cfg.Shards, h.number); !found && h.number < next {
			l.drop(h.number) // the metadata has forgotten the expired shard
		}
	}
	for _, meta := range l.cfg.Shards {
		if meta.State == pb.ShardState_SHARD_STATE_EXPIRED {
			l.dropExpired(meta)
			continue
		}
		h := l.shard(meta.Number)
		h.meta = meta
		from, isFreed := metadata.FreedFrom(meta, h.recoveries)
		h.recoveries = max(h.recoveries, uint32(len(meta.Recoveries))) // before the write, which stores it

		if isFreed { // new records get the offsets of the lost records (Q1)
			l.write(h, run{from, endless, status{phase: fresh}})
			recovered = true
		}
		start, oldest := h.mark.GetLogStart(), h.at(0)
		hasUnfinishedBeforeStart := start > 0 && (oldest.phase != finished || oldest.to < start)
		if h.served() && hasUnfinishedBeforeStart {
			l.countTrimmed(h, start)
			l.write(h, run{0, start, status{phase: finished}})
		}
		h.tracked = h.tracked || h.served()
	}
	// A recovered cluster can lack shards that the ledger knows. New shards will get their numbers (Q1).
	for i := len(l.shards) - 1; recovered && i >= 0 && l.shards[i].number >= next; i-- {
		l.write(l.shards[i], run{0, endless, status{phase: fresh}})
	}
}

// served reports whether the shard has a leader, and the mark is from that leader. A mark of another
// epoch can describe other records at the same offsets, if a recovery came between the epochs.
func (h *shard) served() bool {
	return h.meta.GetLeader() != 0 && h.mark.GetEpoch() == h.meta.Epoch && int(h.recoveries) == len(h.meta.Recoveries)
}

// receive grants visible records to a call, and reports whether there were any.
func (l *Leader) receive(c *Call) bool {
	l.grant++
	switch {
	case c.Receive.Dead:
		l.collectDead()
		l.fill(c, dead)
		return len(c.Deliveries) > 0
	case l.freshFirst:
		l.fill(c, fresh)
		l.fill(c, open)
	default:
		l.fill(c, open)
		l.fill(c, fresh)
	}
	if len(c.Deliveries) == 0 {
		return false
	}
	l.freshFirst = !l.freshFirst // so that neither kind starves the other (Q9)
	return true
}

// room returns how many more records a receive takes.
func (c *Call) room() uint64 { return uint64(c.Receive.Limit) - uint64(len(c.Deliveries)) }

// fill grants visible records of one phase to a call. The shards take turns (Q9).
func (l *Leader) fill(c *Call, p phase) {
	turn := l.turns[p]
	for range l.shards {
		if c.room() == 0 || l.entryFull() {
			return
		}
		turn = (turn + 1) % len(l.shards)
		h := l.shards[turn]
		for h.served() && c.room() > 0 && !l.entryFull() {
			r, found := l.visible(h, p)
			if !found {
				break
			}
			if r.isExhausted(l.cfg.Queue.MaxReceives) { // Q5
				r.phase = dead
				l.write(h, r)
				continue
			}
			r.count++
			if p == fresh {
				r.first = l.unixMs
			}
			if p == open && r.count > 1 && l.failingMs == 0 {
				l.failingMs = l.unixMs
			}
			l.turns[p] = turn
			l.deliver(c, h, r)
		}
	}
}

// collectDead turns the records whose last permitted delivery has timed out into dead letters. fill does that too, but only for a
// receive of ordinary records, and a receive of dead letters must not depend on one. collectedUntil keeps each call from scanning
// the same runs again.
func (l *Leader) collectDead() {
	for _, h := range l.shards {
		var exhausted []run
		h.due[open].AscendGreaterOrEqual(&run{status: status{until: h.collectedUntil}}, func(r *run) bool {
			if r.until > l.now || len(l.next.runs)+len(exhausted) >= l.cfg.Limits.EntryRuns {
				return false
			}
			h.collectedUntil = r.until
			if r.isExhausted(l.cfg.Queue.MaxReceives) {
				exhausted = append(exhausted, *r)
			}
			return true
		})
		for _, r := range exhausted {
			r.phase = dead
			l.write(h, r)
		}
	}
}

// visible returns the records of a phase that a shard delivers next.
func (l *Leader) visible(h *shard, p phase) (run, bool) {
	next, found := h.due[p].Min()
	if !found || next.until > l.now { // Q4
		return run{}, false
	}
	r := *next
	if p == fresh {
		r.to = min(r.to, h.mark.HighWatermark, r.from+l.roomForFresh())
	}
	return r, r.from < r.to
}

// roomForFresh returns how many fresh records the limits allow now (Q8).
func (l *Leader) roomForFresh() uint64 {
	limits := l.cfg.Limits
	if l.dead >= limits.Dead {
		return 0
	}
	others := l.cfg.Held.Load() - l.held
	onNode := max(limits.Node-others, limits.Reserved) - l.open - l.dead
	return uint64(max(0, min(limits.Open-l.open, onNode)))
}

// deliver grants as many leading records of a run as the call takes.
func (l *Leader) deliver(c *Call, h *shard, r run) {
	r.to = min(r.to, r.from+c.room())
	r.phase = phaseOf(c.Receive.Dead)
	r.grant, r.granted = l.grant, l.now
	r.until = l.after(c.Receive.VisibilityMs)
	encoded := l.write(h, r)
	encoded.Attempt = c.Receive.Attempt
	l.attempts.add(encoded)
	for offset := r.from; offset < r.to; offset++ {
		c.Deliveries = append(c.Deliveries, &pb.Delivery{
			Receipt: &pb.Receipt{Shard: h.number, Offset: offset, Grant: r.grant}, Count: r.count, FirstReceivedMs: r.first,
			Recoveries: h.recoveries, Generation: l.cfg.Queue.Generation,
		})
	}
}

// after returns the end of a timeout that begins now. It rounds up, so even with a timeout of 0 no
// answer has a record twice.
func (l *Leader) after(ms uint32) int64 { return l.now + int64(ms) + 1 }

// takeOver grants the records of an earlier attempt of the same receive, and reports whether there
// were any. The count stays, because that attempt has reached nobody (Q5). The grant is new, because
// the gateway of that attempt may still return the records (Q4).
func (l *Leader) takeOver(c *Call) bool {
	l.grant++
	for _, lost := range l.attempts.before(c.Receive.Attempt) {
		for offset := lost.From; offset < lost.From+lost.Length && c.room() > 0; offset++ {
			h, r := l.granted(&pb.Receipt{Shard: lost.Shard, Offset: offset, Grant: lost.Grant})
			if h != nil && lost.Phase == uint32(phaseOf(c.Receive.Dead)) {
				l.deliver(c, h, r)
			}
		}
	}
	return len(c.Deliveries) > 0
}

// granted returns a receipt's record as a run. It returns a nil shard unless the receipt is for the
// record's newest delivery (Q7).
func (l *Leader) granted(receipt *pb.Receipt) (*shard, run) {
	i, found := l.find(receipt.GetShard())
	if !found {
		return nil, run{}
	}
	r := l.shards[i].at(receipt.GetOffset())
	if r.grant == 0 || r.grant != receipt.GetGrant() {
		return nil, run{}
	}
	return l.shards[i], run{receipt.Offset, receipt.Offset + 1, r.status}
}

func (l *Leader) settle(c *Call) {
	c.Outcomes = make([]pb.SettleResponse_Outcome, len(c.Settle.Settlements))
	for i, s := range c.Settle.Settlements {
		c.Outcomes[i] = l.settleOne(s, phaseOf(c.Settle.Dead))
	}
}

// settleOne applies a settlement. received is the phase that the record had after its delivery.
func (l *Leader) settleOne(s *pb.Settlement, received phase) pb.SettleResponse_Outcome {
	h, r := l.granted(s.Receipt)
	if h == nil {
		if s.Action == pb.Settlement_ACTION_HIDE {
			return pb.SettleResponse_OUTCOME_NOT_IN_FLIGHT
		}
		return pb.SettleResponse_OUTCOME_DONE
	}
	if received == open {
		l.noteSettlement(h, s.Action)
	}
	switch s.Action {
	case pb.Settlement_ACTION_ACKNOWLEDGE: // also after the timeout, because the work is done
		r.status = status{phase: finished}
	case pb.Settlement_ACTION_HIDE:
		switch {
		case s.VisibilityMs == 0: // succeeds after the timeout too, so that a retry succeeds
			r.until = min(r.until, l.now)
		case r.until <= l.now:
			return pb.SettleResponse_OUTCOME_NOT_IN_FLIGHT
		case l.now+int64(s.VisibilityMs) > r.granted+MaxHidden.Milliseconds():
			return pb.SettleResponse_OUTCOME_TOO_LONG
		default:
			r.until = l.after(s.VisibilityMs)
		}
	case pb.Settlement_ACTION_RESTORE:
		r.status = status{phase: open, until: l.now, first: r.first, restored: true}
	case pb.Settlement_ACTION_RETURN:
		r.status = status{phase: received, count: r.count - 1, until: l.now, first: r.first, restored: r.restored}
		if r.restored {
			break // as a fresh record, it would lose the time of its first receive
		}
		if r.count == 0 { // otherwise one unreadable shard would use up the queue's open records
			r.status = status{phase: fresh}
		}
	case pb.Settlement_ACTION_GONE:
		r.status = status{phase: finished}
		if h.served() {
			// The gateway's report may be older than a recovery (Q1).
			r.to = max(r.to, min(s.GoneTo, h.mark.HighWatermark, metadata.NextFreed(h.meta, r.from)))
		}
		l.countLost(h, r.from, r.to)
	}
	l.write(h, r)
	return pb.SettleResponse_OUTCOME_DONE
}

// untilVisible returns the time until a timeout ends for which a receive waits, but at most a tick.
func (l *Leader) untilVisible() time.Duration {
	ms := tick.Milliseconds()
	for _, p := range []phase{open, dead} {
		if !l.servesWaiting(p) {
			continue
		}
		for _, h := range l.shards {
			if next, found := h.due[p].Min(); found && h.served() {
				ms = min(ms, next.until-l.now)
			}
		}
	}
	return time.Duration(ms) * time.Millisecond
}
