// Package ledger decides which records a queue delivers, and keeps those decisions in a replicated
// log: the queue's ledger. DESIGN.md explains the rules and the invariants Q1 to Q12.
//
// A Leader has no goroutine, clock or network. Package queues drives it on a broker, and the
// simulation drives it in tests.
package ledger

import (
	"cmp"
	"container/list"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/broker/replica"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Log is the leading replica of a ledger; *replica.Replica implements it.
type Log interface {
	Key() stream.ReplicaKey
	Status() replica.Status
	Read(from stream.Offset, cutoff int64, maxRecords, maxBytes int) (replica.ReadResult, error)
	Append(b stream.Batch, o replica.AppendOptions, done func(error)) (stream.Offset, int64, error)
	TrimTo(stream.Offset)
}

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

const (
	// maxUncommitted limits the entries on their way to the disks. Later calls share the next entry.
	maxUncommitted = 4
	// tick is how often the leader writes the queue's time while a record is hidden. A failover
	// forgets the time since the last entry.
	tick = time.Second
	// settlePause is the time between two checks whether a new leader has committed its whole log.
	settlePause = 2 * time.Millisecond
)

type Config struct {
	Log   Log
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
	if c.in = to; to != nil {
		c.place = to.PushBack(c)
	}
}

func first(calls *list.List) *Call { return calls.Front().Value.(*Call) }

// entry is a record of the ledger that is not committed yet.
type entry struct {
	runs    []*pb.LedgerRun
	calls   []*Call
	trimTo  stream.Offset         // set on the last entry of a compaction
	outcome atomic.Pointer[error] // set by the log
}

// Leader serves one queue while this node leads its ledger. It changes its state before it appends
// an entry, and answers after the commit (Q3). If an append fails, the state is wrong, so the
// Leader ends. Only Step does work. A Leader is not safe for concurrent use.
type Leader struct {
	cfg Config
	state
	attempts attempts

	err      error         // why the Leader has ended
	replayed stream.Offset // the state has the entries below this offset; unused once ready
	entries  int           // how many entries the replay has found
	ready    bool
	changed  bool // the metadata or a mark needs followShards

	// The queue's time, in ms, continues from the ledger's last entry by a monotonic clock. So no
	// wrong clock can end a timeout early (Q4), or prolong it (Q6).
	now     int64
	ahead   int64 // now minus the monotonic clock
	written int64 // the time of the last entry
	unixMs  int64

	arrived     list.List           // calls that no Step has seen
	waiting     [finished]list.List // receives, by phaseOf
	turns       [finished]int       // for each phase, the index of the shard that delivered last
	freshFirst  bool
	grant       uint64 // the last id
	held        int64  // this leader's part of cfg.Held
	next        *entry
	uncommitted []*entry
	end         stream.Offset // of the ledger
	length      int           // runs and entries since the last compaction began
	compaction  *compaction   // nil unless a compaction is running
}

func New(cfg Config) *Leader {
	return &Leader{cfg: cfg, state: newState(cfg.Queue.Starts), changed: true, grant: cfg.FirstGrant, next: &entry{}}
}

// SetMetadata sets the queue's settings and the shards of its stream.
func (l *Leader) SetMetadata(queue *pb.Queue, shards []*pb.Shard) {
	l.cfg.Queue, l.cfg.Shards, l.changed = queue, shards, true
	l.cfg.Wake()
}

// SetMark notes which records a shard has. Marks may come late, twice and in any order.
func (l *Leader) SetMark(m *pb.Mark) {
	h := l.shard(m.Shard)
	old := h.mark
	if m.Epoch < old.GetEpoch() || m.Epoch == old.GetEpoch() && cmp.Or(cmp.Compare(m.HighWatermark, old.GetHighWatermark()), cmp.Compare(m.LogStart, old.GetLogStart())) < 0 {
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
	case c.Receive != nil && l.waiting[open].Len()+l.waiting[dead].Len() >= l.cfg.Limits.Calls, l.arrived.Len() >= l.cfg.Limits.Calls:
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
	for _, e := range append(l.uncommitted, l.next) {
		e.answer(err)
	}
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
	case !l.ready:
		pause, err = l.replay()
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

// replay applies the next part of the ledger to the state.
func (l *Leader) replay() (time.Duration, error) {
	const op, part = "ledger.replay", 256 << 10
	s := l.cfg.Log.Status()
	switch {
	case s.Epoch > l.cfg.Epoch:
		return 0, stream.Errorf(stream.NotLeader, op, "epoch %d has ended", l.cfg.Epoch)
	case s.Epoch < l.cfg.Epoch || !s.Leading:
		return settlePause, nil
	case s.HighWatermark < s.End: // the previous leader may have answered for these entries (Q2)
		return settlePause, nil
	}
	read, err := l.cfg.Log.Read(l.replayed, 0, part, part)
	if err != nil {
		return 0, err
	}
	for _, b := range read.Batches {
		for offset, record := range b.Records() {
			if !l.apply(record.Data) {
				return 0, stream.Errorf(stream.Corrupt, op, "this release can't read entry %d of ledger %s", offset, b.Shard())
			}
		}
		l.replayed, l.entries = b.End(), l.entries+b.Count()
	}
	if s.Stranded && len(read.Batches) == 0 {
		// Followers can't copy past a hole, and a ledger's hole never expires. So the leader deletes all
		// entries, and writes the state again as soon as the ledger has enough replicas (Q1).
		l.cfg.Log.TrimTo(s.End)
		l.compaction, l.length = &compaction{began: s.End}, 0
		return settlePause, nil
	}
	l.ready, l.end = len(read.Batches) == 0, s.End
	if l.ready && l.entries < int(s.End-s.Start) { // the ledger has a hole, which would stop every new follower
		l.compaction, l.length = &compaction{began: s.End}, 0
	}
	return 0, nil
}

// apply applies an encoded entry to the state, and reports whether the entry is valid.
func (l *Leader) apply(data []byte) bool {
	var e pb.LedgerEntry
	if proto.Unmarshal(data, &e) != nil {
		return false
	}
	l.now, l.written = e.TimeMs, e.TimeMs
	l.length += 1 + len(e.Runs)
	for _, encoded := range e.Runs {
		r, valid := decodeRun(encoded)
		if !valid {
			return false
		}
		h := l.shard(encoded.Shard)
		l.set(h, r)
		h.recoveries = max(h.recoveries, encoded.Recoveries)
		l.attempts.add(encoded)
	}
	return true
}

func (l *Leader) serve() (time.Duration, error) {
	if err := l.answerCommitted(); err != nil || len(l.uncommitted) >= maxUncommitted {
		return tick, err
	}
	l.attempts.expire(l.now)
	if l.changed {
		l.followShards()
	}
	l.compact()
	for l.arrived.Len() > 0 && !l.entryFull() {
		switch c := first(&l.arrived); {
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
		for l.waiting[p].Len() > 0 && l.receive(first(&l.waiting[p])) {
			l.answerWithEntry(first(&l.waiting[p]))
		}
	}
	l.cfg.Held.Add(l.open + l.dead - l.held)
	l.held = l.open + l.dead
	if len(l.next.runs) > 0 || len(l.next.calls) > 0 || l.next.trimTo > 0 || l.timeIsDue() {
		return tick, l.append() // the commit wakes the Leader
	}
	return min(l.untilVisible(), tick-time.Duration(l.now-l.written)*time.Millisecond%tick), nil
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
	data, err := proto.Marshal(&pb.LedgerEntry{TimeMs: l.now, Runs: e.runs})
	if err != nil {
		return err
	}
	// The batch has no ids, because they would push the ids of puts out of the node's memory (Q10).
	buffer := make([]byte, 0, stream.BatchHeaderSize+stream.RecordHeaderSize+len(data))
	b := stream.NewBatch(buffer, l.cfg.Log.Key().Shard, [16]byte{}, [16]byte{}, 0).AppendRecord(stream.Record{Data: data})
	stream.FinishBatch(b, 1)
	l.next, l.uncommitted = &entry{}, append(l.uncommitted, e)
	l.written, l.end, l.length = l.now, l.end+1, l.length+1+len(e.runs)
	wake := l.cfg.Wake
	_, _, err = l.cfg.Log.Append(b, replica.AppendOptions{Epoch: l.cfg.Epoch}, func(err error) {
		e.outcome.Store(&err)
		wake()
	})
	return err
}

func (l *Leader) answerCommitted() error {
	for len(l.uncommitted) > 0 {
		e := l.uncommitted[0]
		outcome := e.outcome.Load()
		if outcome == nil {
			return nil
		}
		if *outcome != nil {
			return *outcome
		}
		l.uncommitted = l.uncommitted[1:]
		e.answer(nil)
		if e.trimTo > 0 {
			l.cfg.Log.TrimTo(e.trimTo)
		}
	}
	return nil
}

// timeIsDue reports whether the last entry is a tick old, and a record was hidden at its time.
func (l *Leader) timeIsDue() bool {
	if l.now-l.written < tick.Milliseconds() {
		return false
	}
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
	began  stream.Offset
	shard  uint32 // with offset, the first record that is not written yet
	offset uint64
}

// compact begins a compaction if the ledger is much longer than the state, and writes its next part.
func (l *Leader) compact() {
	if l.compaction == nil {
		if l.length < max(l.cfg.Limits.LedgerRuns, 4*l.runs) {
			return
		}
		l.compaction, l.length = &compaction{began: l.end}, 0
	}
	c := l.compaction
	for range l.cfg.Limits.EntryRuns / 2 {
		i, _ := l.find(c.shard)
		if i == len(l.shards) {
			l.next.trimTo, l.compaction = c.began, nil
			return
		}
		h := l.shards[i]
		if h.number != c.shard {
			c.shard, c.offset = h.number, 0
		}
		r := h.at(c.offset)
		l.next.runs = append(l.next.runs, encodeRun(h, *r))
		if c.offset = r.to; r.to == endless {
			c.shard, c.offset = c.shard+1, 0
		}
	}
}
