package sim

import (
	"slices"
	"testing"
	"time"

	"shardstream/broker/consumers/queues/dispatch"
	pb "shardstream/proto/shardstream/v1"
)

// The tests before TestQueueSchedules cover what random schedules rarely reach or can't judge.

var smallLimits = dispatch.Limits{Open: 12, Dead: 6, Node: 100, Reserved: 2, Calls: 1000, EntryRuns: 6, LedgerRuns: 20}

// newQueueWith returns a queue whose two shards have at least these numbers of records.
func newQueueWith(records ...int) *queue {
	q := newQueue(newWorld(1, Options{Nodes: 3, Shards: 2, Queue: &QueueOptions{Limits: smallLimits}}))
	for shard, n := range records {
		q.fill(uint32(shard), n)
	}
	return q
}

func (q *queue) source(shard uint32) *pb.Shard { return q.state().Shard(q.streamID, shard) }

// fill puts records until a shard has at least this end.
func (q *queue) fill(shard uint32, end int) {
	for n, r := q.leaderOf(q.source(shard)); int(r.Status().End) < end; {
		q.putAt(n, r, func() {})
	}
	q.pass(time.Second)
}

// take receives records with a short wait.
func (q *queue) take(limit uint32, timeout time.Duration) []*grant {
	r := q.attempt(&receive{limit: limit, timeout: timeout})
	q.pass(10 * healStep)
	for _, c := range q.leader().calls {
		q.withdraw(c)
	}
	return r.got
}

// failOver moves the ledger's leadership to a node.
func (q *queue) failOver(to int) {
	for sh := q.ledgerIn(q.state()); sh.Leader != sh.Replicas[to].Id; sh = q.ledgerIn(q.state()) {
		q.moveLeader(sh)
	}
	q.pass(time.Second)
}

// TestQueueLateReportOfExpiredRecords_Q1 delays a gateway's report until a recovery has given some of
// the reported offsets to new records.
func TestQueueLateReportOfExpiredRecords_Q1(t *testing.T) {
	defer report(t)
	q := newQueueWith(8)
	g := q.take(1, 0)[0]
	q.muted = true
	q.expireAll(q.source(0))
	q.settleGrant(g, gone)
	late := q.messages
	q.messages = nil
	q.recoverWithLoss(q.source(0), 2)
	q.pass(3 * time.Second)
	q.fill(0, 8)
	q.setMark(&pb.Mark{Epoch: q.source(0).Epoch, HighWatermark: 8})
	q.messages = late
	q.pass(time.Second)
	q.muted = false
	q.drain()
}

// TestQueueLedgerWithAHole_Q1 strands the ledger. Neither retention nor a reshard removes its hole.
func TestQueueLedgerWithAHole_Q1(t *testing.T) {
	defer report(t)
	q := newQueueWith(0, 8) // the last acknowledgement comes in the second entry of a compaction
	for range 3 {
		q.settleGrant(q.take(1, time.Second)[0], acknowledge)
		q.pass(time.Second)
	}
	n, _ := q.leaderOf(q.ledgerIn(q.state()))
	q.recoverWithLoss(q.ledgerIn(q.state()), q.leader().log.Status().End, &pb.LostRange{Start: 3, End: 4})
	for start := q.low[q.ledger]; q.low[q.ledger] == start && q.clock < 20*time.Second; q.round(healStep) {
		if l := n.queueLeader; l != nil && l.log.Status().Stranded {
			l.Submit(&dispatch.Call{Settle: &pb.SettleRequest{}, Done: func(err error) {
				if err == nil {
					q.fail("Q3: a stranded ledger has answered a call")
				}
			}})
		}
	}
	n.queueLeader = nil // the state must survive the trim
	q.pass(10 * time.Second)
	if len(q.ledgerIn(q.state()).InSync) < 3 {
		t.Fatal("Q1: the ledger stays stranded")
	}
	q.failOver(1)
	q.drain()
	if slices.ContainsFunc(q.handles[3:], func(g *grant) bool { return g.id.offset == 0 || g.id.offset == 2 }) {
		t.Error("Q2: an acknowledgement outside the hole is lost")
	}
}

func TestQueueIgnoresOldMarks_Q1(t *testing.T) {
	defer report(t)
	q := newQueueWith(8)
	q.muted = true
	epoch := q.source(0).Epoch
	q.fill(0, 12)
	q.setMark(&pb.Mark{Epoch: epoch, LogStart: 2, HighWatermark: 12})
	q.setMark(&pb.Mark{Epoch: epoch, HighWatermark: 12})
	q.setMark(&pb.Mark{Epoch: epoch, HighWatermark: 1})
	q.setMark(&pb.Mark{Epoch: epoch - 1, HighWatermark: 1})
	if got := q.take(1, 0); len(got) == 0 || got[0].id.offset != 2 {
		t.Errorf("Q1: got %v, want the first record of the newest mark", got)
	}
}

// TestQueueLeaderMissesAnEpoch_Q4 pauses a leader until its replica leads again.
func TestQueueLeaderMissesAnEpoch_Q4(t *testing.T) {
	defer report(t)
	q := newQueueWith(8)
	n, paused := q.nodes[0], q.leader()
	n.queueLeader = nil
	q.failOver(1)
	q.take(1, longestTimeout)
	q.failOver(0)
	n.queueLeader, paused.seen = paused, n.seen
	q.take(1, longestTimeout)
	q.drain()
}

func TestQueueTimeoutEndsOnTime_Q6(t *testing.T) {
	defer report(t)
	q := newQueueWith(1)
	q.muted = true // marks would wake the leader
	first := q.take(10, 1500*time.Millisecond)[0]
	r := q.attempt(&receive{limit: 1})
	if q.pass(2 * time.Second); len(r.got) == 0 || r.got[0].at > first.heldUntil+2*healStep {
		t.Errorf("Q6: a waiting receive got %v after a timeout until %v", r.got, first.heldUntil)
	}
}

func TestQueueWritesItsTimeEverySecond_Q6(t *testing.T) {
	defer report(t)
	q := newQueueWith(1)
	g := q.take(10, time.Minute)[0]
	q.muted = true
	q.pass(g.at + 10*time.Second - q.clock)
	if entries := q.leader().log.Status().End - g.entry - 1; entries != 10 {
		t.Errorf("Q6: the leader wrote its time %d times in 10 s", entries)
	}
}

func TestQueueRefusesToHide_Q6(t *testing.T) {
	defer report(t)
	for _, c := range []struct{ timeout, hideFor time.Duration }{{time.Minute, dispatch.MaxHidden}, {0, time.Second}} {
		q := newQueueWith(1)
		g := q.take(1, c.timeout)[0]
		g.hideFor = c.hideFor
		q.settleGrant(g, hide)
		if q.pass(time.Second); g.succeeded[hide] > 0 {
			t.Errorf("Q6: a record with a timeout of %v was later hidden for %v", c.timeout, c.hideFor)
		}
	}
}

func TestQueueWithoutAcknowledgements_Q8(t *testing.T) {
	defer report(t)
	for _, c := range []struct{ otherQueues, want int64 }{{0, smallLimits.Open}, {smallLimits.Node - 5, 5}, {smallLimits.Node, smallLimits.Reserved}} {
		q := newQueueWith(30)
		q.leader().held.Add(c.otherQueues)
		if got := len(q.take(10, time.Hour)) + len(q.take(10, time.Hour)); got != int(c.want) {
			t.Errorf("Q8: %d records are in flight beside %d of other queues, want %d", got, c.otherQueues, c.want)
		}
		q.expireAll(q.source(0))
		if q.pass(time.Second); q.leader().held.Load() != c.otherQueues {
			t.Error("Q8: the queue keeps expired records")
		}
	}
}

func TestQueueBoundsCallsAndEntries_Q8(t *testing.T) {
	defer report(t)
	q := newQueueWith(30)
	q.nodes[0].disk.hangs = q.step + 100
	for range 8 {
		q.attempt(&receive{limit: 1})
		q.round(time.Millisecond)
	}
	if s := q.leader().log.Status(); s.End-s.HighWatermark > 4 {
		t.Errorf("Q8: %d entries wait for a disk", s.End-s.HighWatermark)
	}
	for range smallLimits.Calls {
		q.attempt(&receive{limit: 1})
	}
	if q.round(0); len(q.leader().calls) > smallLimits.Calls {
		t.Errorf("Q8: %d calls wait", len(q.leader().calls))
	}
	q.nodes[0].disk.hangs = 0
	q.pass(5 * healStep)
	if n := smallLimits.EntryRuns; q.grants[4].entry == q.grants[4+n].entry {
		t.Errorf("Q8: an entry has more than %d grants", n)
	}
}

func TestQueueSkipsExpiredRecordsAtOnce_Q9(t *testing.T) {
	defer report(t)
	q := newQueueWith(8)
	q.muted = true
	q.expireAll(q.source(0))
	q.take(1, 0)
	if q.take(1, 0); len(q.grants) != 1 {
		t.Errorf("Q9: the queue grants records that a gateway has reported as gone: %v", q.grants)
	}
}

func TestQueueFreshAndOpenRecordsTakeTurns_Q9(t *testing.T) {
	defer report(t)
	q := newQueueWith(30)
	for range 8 {
		q.take(1, 0)
	}
	if fresh := len(q.histories); fresh < 4 || fresh > 5 {
		t.Errorf("Q9: %d of 8 deliveries are fresh records", fresh)
	}
}

// TestQueueShardsTakeTurns_Q9 has room for one more open record, so a larger receive never gets full.
func TestQueueShardsTakeTurns_Q9(t *testing.T) {
	defer report(t)
	for _, limit := range []uint32{1, 10} {
		q := newQueueWith(30, 30)
		for range smallLimits.Open - 1 {
			q.take(1, time.Hour)
		}
		var got [2]int
		for range 6 {
			for _, g := range q.take(limit, time.Hour) {
				got[g.id.shard]++
				q.settleGrant(g, acknowledge)
			}
		}
		if got != [2]int{3, 3} {
			t.Errorf("Q9: with limit %d, the shards delivered %v records", limit, got)
		}
	}
}

func TestQueueReturnedRecordsLeaveRoom_Q9(t *testing.T) {
	defer report(t)
	q := newQueueWith(8)
	q.attempt(&receive{limit: 10}).done = true
	if q.pass(time.Second); len(q.grants) == 0 || q.leader().held.Load() != 0 {
		t.Error("Q9: records that no worker ever got count as open")
	}
}

// TestQueueSchedules is TestSchedules with a queue, in both modes. Its long form has 2,500 schedules.
func TestQueueSchedules(t *testing.T) {
	runSchedules(t, 2_500, func(seed uint64) Options {
		o := options(seed)
		o.Steps, o.Two = 4000, seed%5 >= 3
		o.Queue = &QueueOptions{Limits: smallLimits, MaxReceives: uint32(seed % 5), Start: seed % 7 / 2, Recoveries: int(seed % 11 / 4)}
		return o
	}, func(c Counts) int { return min(c.Recoveries, c.Reshards, c.Compactions, c.DeadLetters) })
}
