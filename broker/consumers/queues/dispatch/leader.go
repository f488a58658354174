// Package dispatch decides which records a queue delivers, and keeps those decisions in a replicated
// log: the queue's ledger.
//
// These terms recur:
//   - A run is a range of a shard's offsets whose records have the same status (state.go). Each entry of the
//     ledger is a list of runs, which overwrite the earlier status of their offsets.
//   - A grant is one delivery of records to a receive. The records are then hidden until their timeout.
//   - A settlement acknowledges a delivered record, changes its timeout, restores it or gives it back.
//   - A mark is a shard leader's report of its log's start and high watermark.
//   - A record is fresh until its first delivery, open until it is acknowledged, and then finished. It is dead, a dead letter, if
//     it has used up its deliveries.
//   - A recovery is an operator's decision to continue a shard without some of its records. New records can then get the offsets
//     of the lost ones.
//   - A standby is a queue of a mirror that delivers nothing until the mirror's promotion (standby.go).
//
// Comments cite these invariants:
//   - Q1: each record from the queue's starting position on is delivered, or stays deliverable until it expires.
//   - Q2: no record is delivered after its newest delivery has been acknowledged successfully.
//   - Q3: clients get only committed results.
//   - Q4: a record goes to no second worker before its visibility timeout ends, unless the first worker has shortened it.
//   - Q5: a record is delivered at most MaxReceiveCount times until it is restored from the dead letters. A delivery that is
//     known to have reached no worker does not count.
//   - Q6: a record stays hidden for at most 12 hours of the queue's time after it was received.
//   - Q7: a receipt handle is valid for one delivery of one queue.
//   - Q8: memory use is bounded, however many records the workers leave unacknowledged.
//   - Q9: first deliveries and redeliveries do not starve each other, and neither do shards.
//
// A Leader has no goroutine, clock or network. Package queues drives it on a broker, and the
// simulation drives it in tests.
package dispatch

import (
	"cmp"
	"container/list"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/broker/consumers/ledger"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Limits bound the memory and the ledger of a queue (Q8). At a limit of records, fresh records wait.
type Limits struct {
	Open, Dead int64 // records of one queue
	Node       int64 // open records and dead letters of all queues that a node leads
	Reserved   int64 // open records and dead letters that a queue may have even if its node is at the limit
	Calls      int   // calls that wait
	EntryRuns  int   // an entry with this many runs takes no more calls
	LedgerRuns int   // a shorter ledger is not compacted
}

// DefaultLimits keep the queues of a node below 256 MiB, and an entry below 1 MiB.
var DefaultLimits = Limits{
	Open: 120_000, Dead: 1_000_000, Node: 1_200_000, Reserved: 1_000, Calls: 200_000, EntryRuns: 5_000, LedgerRuns: 200_000,
}

// tick is how often the leader writes the queue's time while a record is hidden. A failover
// forgets the time since the last entry.
const tick = time.Second

// idlePause is the pause of a leader for which only a call, a mark or the metadata can bring work.
const idlePause = time.Hour

type Config struct {
	Log   ledger.Log
	Epoch stream.Epoch // the Leader works only in this epoch of the ledger's shard
	// Queue and Shards are the first metadata; see SetMetadata.
	Queue  *pb.Queue
	Shards []*pb.Shard
	// FirstGrant must be random and below 2^63, so that no two leaders use the same ids (Q7).
	FirstGrant uint64
	Limits     Limits
	Held       *atomic.Int64 // the count for Limits.Node, which all leaders of a node share
	Wake       func()        // asks for a Step; must not wait or call the Leader
}

// Call is a receive or a settle. The caller sets one of the requests, and Done.
type Call struct {
	Receive *pb.ReceiveRequest
	Settle  *pb.SettleRequest
	// Done runs once, within a method of the Leader, unless Withdraw has succeeded. After an error, the
	// call may still take effect.
	Done func(error)

	// The results are valid after Done(nil).
	Deliveries []*pb.Delivery
	Outcomes   []pb.SettleResponse_Outcome

	in    *list.List // nil unless the call waits
	place *list.Element
}

// moveTo makes the call wait at the end of a list, or nowhere if the list is nil.
func (c *Call) moveTo(to *list.List) {
	if c.in != nil {
		c.in.Remove(c.place)
	}
	c.in = to
	if to != nil {
		c.place = to.PushBack(c)
	}
}

func first(calls *list.List) *Call { return calls.Front().Value.(*Call) }

// entry is a record of the ledger that is not committed yet.
type entry struct {
	runs  []*pb.LedgerRun
	calls []*Call
}

// Leader serves one queue while this node leads its ledger. It changes its state before it appends
// an entry, and answers after the commit (Q3). If an append fails, the state is wrong, so the
// Leader ends. Only Step does work. A Leader is not safe for concurrent use.
type Leader struct {
	cfg Config
	log *ledger.Writer
	state
	attempts attempts

	err      error // why the Leader has ended
	changed  bool  // the metadata or a mark needs followShards
	replayed bool  // the state has an entry of the ledger
	stopped  bool  // see SetStopped

	// The queue's time, in ms, continues from the ledger's last entry by a monotonic clock. So no
	// wrong clock can end a timeout early (Q4), or prolong it (Q6).
	now     int64
	ahead   int64 // now minus the monotonic clock
	written int64 // the time of the last entry
	unixMs  int64

	losses              *pb.QueueLosses // immutable; each entry repeats it, so no compaction loses it
	calledMs, failingMs int64           // see pb.QueueActivity

	arrived    list.List           // calls that no Step has seen
	waiting    [finished]list.List // receives, by phaseOf
	turns      [finished]int       // for each phase, the index of the shard that delivered last
	freshFirst bool
	grant      uint64 // the last id
	held       int64  // this leader's part of cfg.Held
	next       *entry
	length     int         // runs and entries since the last compaction began
	compaction *compaction // nil unless a compaction is running
}

func New(cfg Config) *Leader {
	log := ledger.NewWriter(cfg.Log, cfg.Epoch, cfg.Wake)
	return &Leader{cfg: cfg, log: log, state: newState(cfg.Queue.Starts), changed: true, grant: cfg.FirstGrant, next: &entry{}}
}

// SetMetadata sets the queue's settings and the shards of its stream. A new generation ends the Leader.
func (l *Leader) SetMetadata(queue *pb.Queue, shards []*pb.Shard) {
	old := l.cfg.Queue
	l.cfg.Queue, l.cfg.Shards = queue, shards
	l.changed = true
	switch {
	case queue.Generation != old.Generation:
		l.Close(errReplaced)
	case old.Standby && !sameStarts(old, queue):
		l.resetState()
	case queue.MaxReceives != old.MaxReceives:
		for _, h := range l.shards {
			h.collectedUntil = 0
		}
	}
	l.cfg.Wake()
}

// SetStopped sets whether a fence has stopped the queue. A stopped queue delivers only dead letters, and still accepts
// the acknowledgements of earlier deliveries.
func (l *Leader) SetStopped(stopped bool) {
	if stopped != l.stopped {
		l.stopped = stopped
		l.cfg.Wake()
	}
}

// SetWatermark notes which records a shard has. Marks may come late, twice and in any order.
func (l *Leader) SetWatermark(m *pb.Mark) {
	h := l.shard(m.Shard)
	old := h.mark
	isOlder := cmp.Or(
		cmp.Compare(m.Epoch, old.GetEpoch()),
		cmp.Compare(m.HighWatermark, old.GetHighWatermark()),
		cmp.Compare(m.LogStart, old.GetLogStart()),
	) < 0
	if isOlder {
		return
	}
	h.mark = m
	l.changed = l.changed || m.Epoch != old.GetEpoch() || m.LogStart != old.GetLogStart()
	l.cfg.Wake()
}

// Submit begins a call. A receive waits until it has records, or until the caller withdraws it.
func (l *Leader) Submit(c *Call) {
	switch {
	case l.err != nil:
		c.Done(l.err)
	case l.arrived.Len() >= l.cfg.Limits.Calls,
		c.Receive != nil && l.waiting[open].Len()+l.waiting[dead].Len() >= l.cfg.Limits.Calls:
		c.Done(stream.Errorf(stream.Throttled, "ledger.Submit", "too many calls wait for queue %s", l.cfg.Queue.Name))
	default:
		c.moveTo(&l.arrived)
		l.cfg.Wake()
	}
}

// Withdraw ends a call that has had no effect yet, and reports whether it did.
func (l *Leader) Withdraw(c *Call) bool {
	waits := c.in != nil
	c.moveTo(nil)
	return waits
}

// Abandon ends a call whose caller has left, and takes back its deliveries (Q5).
func (l *Leader) Abandon(c *Call) {
	if l.Withdraw(c) || len(c.Deliveries) == 0 {
		return
	}
	back := &pb.SettleRequest{Dead: c.Receive.Dead}
	for _, d := range c.Deliveries {
		back.Settlements = append(back.Settlements, &pb.Settlement{Action: pb.Settlement_ACTION_RETURN, Receipt: d.Receipt})
	}
	l.Submit(&Call{Settle: back, Done: func(error) {}})
}

// Close ends the Leader. All current and future calls fail with err.
func (l *Leader) Close(err error) {
	if l.err != nil {
		return
	}
	l.err = err
	l.cfg.Held.Add(-l.held)
	l.log.Close(err)
	l.next.answer(err)
	for _, calls := range []*list.List{&l.arrived, &l.waiting[open], &l.waiting[dead]} {
		for calls.Len() > 0 {
			c := first(calls)
			c.moveTo(nil)
			c.Done(err)
		}
	}
}

func (e *entry) answer(err error) {
	for _, c := range e.calls {
		c.Done(err)
	}
	e.calls = nil
}

// Step answers the calls that are committed, and appends at most one entry. elapsed is a monotonic
// clock, and unixMs is the time that clients see. The next Step is due after the returned pause, or
// after Wake. After an error the Leader is closed, and a new Leader can continue from the ledger.
func (l *Leader) Step(elapsed time.Duration, unixMs int64) (pause time.Duration, err error) {
	switch {
	case l.err != nil:
		return 0, l.err
	case !l.log.Ready():
		l.calledMs = unixMs
		pause, err = l.log.Replay(l.apply)
		l.ahead = l.now - elapsed.Milliseconds() - 1 // both clocks are rounded down
	default:
		l.now, l.unixMs = max(l.now, elapsed.Milliseconds()+l.ahead), unixMs
		pause, err = l.serve()
	}
	if err != nil {
		l.Close(stream.Errorf(stream.Unavailable, "ledger.Step", "the leader of queue %s has ended: %v", l.cfg.Queue.Name, err))
	}
	return pause, err
}

// apply applies an encoded entry to the state, and reports whether the entry is valid.
func (l *Leader) apply(data []byte) bool {
	var e pb.LedgerEntry
	if proto.Unmarshal(data, &e) != nil {
		return false
	}
	l.now, l.written = e.TimeMs, e.TimeMs
	l.length += 1 + len(e.Runs)
	if e.Generation != l.cfg.Queue.Generation {
		l.skipForeignEntry()
		return true
	}
	l.losses, l.replayed = cmp.Or(e.Losses, l.losses), true
	for _, encoded := range e.Runs {
		r, valid := decodeRun(encoded)
		if !valid {
			return false
		}
		h := l.shard(encoded.Shard)
		l.set(h, r)
		h.recoveries = max(h.recoveries, encoded.Recoveries)
		h.tracked = true
		l.attempts.add(encoded)
	}
	return true
}

// serve is a Step after the replay. It responds to the committed calls, and then fills the next entry: with the changes of the
// shards, a part of a compaction, the new settlements and retries, and the grants to waiting receives. While the ledger has a
// hole, it handles no new call (see ledger.Writer.HasHole). Without an entry to append, it pauses until a timeout ends or the
// queue's time is due to be written.
func (l *Leader) serve() (time.Duration, error) {
	if err := l.log.RespondToCommitted(); err != nil || !l.log.HasRoom() {
		return tick, err
	}
	l.attempts.expire(l.now)
	if l.changed && !l.cfg.Queue.Standby { // so no shard of a standby is served
		l.followShards()
	}
	compacts := l.compact()
	for l.arrived.Len() > 0 && !l.entryFull() && !l.log.HasHole() {
		c := first(&l.arrived)
		if !c.Receive.GetDead() && !c.Settle.GetDead() {
			l.calledMs = l.unixMs
		}
		switch {
		case c.Settle != nil:
			l.settle(c)
			l.answerWithEntry(c) // even if nothing has changed: the state may be uncommitted or old (Q3)
		case l.takeOver(c):
			l.answerWithEntry(c)
		default:
			c.moveTo(&l.waiting[phaseOf(c.Receive.Dead)])
		}
	}
	for _, p := range []phase{open, dead} {
		for l.servesWaiting(p) && l.receive(first(&l.waiting[p])) {
			l.answerWithEntry(first(&l.waiting[p]))
		}
	}
	l.cfg.Held.Add(l.open + l.dead - l.held)
	l.held = l.open + l.dead
	if len(l.next.runs) > 0 || len(l.next.calls) > 0 || compacts || l.timeIsDue() {
		return tick, l.append() // the commit wakes the Leader
	}
	if l.idle() {
		return idlePause, nil
	}
	return min(l.untilVisible(), tick-time.Duration(l.now-l.written)*time.Millisecond%tick), nil
}

// idle reports whether the passing of time alone can change nothing: no attempt has to expire, no record is hidden, and no fresh
// record is held back from a waiting receive. The last case needs polling, because other queues free their part of the node's
// limit without waking this one.
func (l *Leader) idle() bool {
	heldBack := func(h *shard) bool {
		next, found := h.due[fresh].Min()
		return found && next.from < h.mark.GetHighWatermark()
	}
	return len(l.attempts.order) == 0 && !l.wasHidden() && (l.waiting[open].Len() == 0 || !slices.ContainsFunc(l.shards, heldBack))
}

// servesWaiting reports whether a receive waits for records of a phase, and may get them.
func (l *Leader) servesWaiting(p phase) bool {
	return l.waiting[p].Len() > 0 && (p == dead || !l.stopped)
}

func (l *Leader) entryFull() bool { return len(l.next.runs) >= l.cfg.Limits.EntryRuns }

func (l *Leader) answerWithEntry(c *Call) {
	c.moveTo(nil)
	l.next.calls = append(l.next.calls, c)
}

// write changes the state, and adds the change to the next entry.
func (l *Leader) write(h *shard, r run) *pb.LedgerRun {
	l.set(h, r)
	encoded := encodeRun(h, r)
	l.next.runs = append(l.next.runs, encoded)
	return encoded
}

func (l *Leader) append() error {
	e := l.next
	encoded := &pb.LedgerEntry{TimeMs: l.now, Runs: e.runs, Losses: l.losses, Generation: l.cfg.Queue.Generation}
	if err := l.log.Append(encoded, e.answer); err != nil {
		return err
	}
	l.next = &entry{}
	l.written = l.now
	l.length += 1 + len(e.runs)
	return nil
}

// timeIsDue reports whether the last entry is a tick old, and a record was hidden at its time.
func (l *Leader) timeIsDue() bool { return l.now-l.written >= tick.Milliseconds() && l.wasHidden() }

// wasHidden reports whether a record was hidden at the time of the last entry.
func (l *Leader) wasHidden() bool {
	for _, h := range l.shards {
		for _, due := range h.due[open:] {
			if last, ok := due.Max(); ok && last.until > l.written {
				return true
			}
		}
	}
	return false
}

// compaction writes all runs again, in order, between the other changes. Afterwards the state does
// not depend on the entries before it.
type compaction struct {
	shard  uint32 // with offset, the first record that is not written yet
	offset uint64
}

// compact begins a compaction if the ledger is much longer than the state, and writes its next part.
// It reports whether the next entry belongs to a compaction.
func (l *Leader) compact() bool {
	if l.compaction == nil {
		if l.length < max(l.cfg.Limits.LedgerRuns, 4*l.runs) && !l.log.HasHole() {
			return false
		}
		l.log.BeginCompaction()
		l.compaction, l.length = &compaction{}, 0
	}
	c := l.compaction
	for range l.cfg.Limits.EntryRuns / 2 {
		i, _ := l.find(c.shard)
		if i == len(l.shards) || l.cfg.Queue.Standby { // a standby's runs would outlast a move of its starts
			l.log.EndCompaction()
			l.compaction = nil
			break
		}
		h := l.shards[i]
		if h.number != c.shard {
			c.shard, c.offset = h.number, 0
		}
		r := h.at(c.offset)
		l.next.runs = append(l.next.runs, encodeRun(h, *r))
		c.offset = r.to
		if r.to == endless {
			c.shard, c.offset = c.shard+1, 0
		}
	}
	return true
}
