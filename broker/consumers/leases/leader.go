package leases

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/broker/consumers/ledger"
	"shardstream/internal/leasestore"
	"shardstream/internal/ownstore/checkpoints"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// These limits bound the memory and the ledger (L3).
const (
	// maxWaiting limits the bytes of the requests that have not run. Each counts its encoded size plus callOverhead. A caller's
	// own waiting bytes count twice, so it can take at most half of what the others leave, and can't lock them out.
	maxWaiting   = 32 << 20
	callOverhead = 1 << 10
	// maxWait is how long a call may wait before it is refused. It stands in for the call's deadline, which the calls on a shared
	// gRPC stream lack. It is below the gateway's default deadline.
	maxWait = 8 * time.Second

	// An entry takes no more calls once they have reached one of these limits.
	entryChanges = 256 << 10
	entryAnswers = 4 << 20
	entryTime    = 5 * time.Millisecond

	// dumpPart is a compaction's share of an entry.
	dumpPart = entryChanges
	// minGrowth is how much the ledger must grow between two compactions, even if the store is small.
	minGrowth = 4 << 20
	// entryOverhead makes the empty entries of reads count as growth.
	entryOverhead = 256
)

// idle is the pause of a leader that has no calls and commits, and the time between two parts of the
// sweep for expired items.
const idle = time.Second

var errThrottled = stream.Errorf(stream.Throttled, "leases", "too many calls wait for the lease store")

type call struct {
	ctx     context.Context
	request *pb.LeaseRequest
	size    int
	arrived time.Time
	done    func(*pb.LeaseResponse)
}

// caller has the waiting calls with one LeaseRequest.Caller. Callers take turns of at most one entry,
// so a backlog of expensive calls does not make the leases of other callers expire.
type caller struct {
	name  string
	calls []*call
	bytes int
}

// result is the answer to a call, until its entry is committed.
type result struct {
	response *pb.LeaseResponse
	changed  bool
	done     func(*pb.LeaseResponse)
}

// clock is a *link.Clock. Both times are in Unix ms.
type clock interface {
	ArrivalMs() int64
	// ClusterMs decides which items have expired, so that one node's wrong clock deletes nothing.
	ClusterMs() int64
}

// leader serves the store in one epoch of its ledger.
type leader struct {
	wake  func()
	clock clock
	state func() *metadata.State

	callsMu      sync.Mutex // guards the next four fields, so that a new call does not wait for a Step
	callers      map[string]*caller
	turns        []*caller // the same callers; the first has the turn
	waitingBytes int
	closed       bool

	mu         sync.Mutex // guards the fields below against metrics
	log        *ledger.Writer
	store      *leasestore.Store
	compaction *leasestore.Cursor // nil unless a compaction is running
	dumped     int                // bytes that the last compaction of this leader wrote
	growth     int                // other bytes in the ledger since that compaction began
	sweptMs    int64              // when the sweep last paused, by ClusterMs
	texts      texts
	redactedAt time.Time // when redact last found nothing more to do
}

func newLeader(c ledger.Config, clock clock, state func() *metadata.State) *leader {
	return &leader{
		wake: c.Wake, clock: clock, state: state, callers: map[string]*caller{},
		texts: texts{stored: map[checkpoints.Key]uint64{}, trimmed: c.Log.Status().Start > 0},
		log:   ledger.NewWriter(c.Log, c.Epoch, c.Wake), store: leasestore.NewStore(leasestore.DefaultLimits),
	}
}

// submit queues a call, or refuses it.
func (l *leader) submit(c *call) {
	l.callsMu.Lock()
	defer l.callsMu.Unlock()
	from, known := l.callers[c.request.Caller]
	if !known {
		from = &caller{name: c.request.Caller}
	}
	switch {
	case l.closed:
		c.done(failed(ledger.ErrNotLeader, true))
	case l.waitingBytes+from.bytes+c.size > maxWaiting:
		c.done(failed(errThrottled, true))
	default:
		if !known {
			l.callers[from.name], l.turns = from, append(l.turns, from)
		}
		from.calls = append(from.calls, c)
		from.bytes += c.size
		l.waitingBytes += c.size
		l.wake()
	}
}

// next removes and returns the next call, or returns nil. It refuses the calls whose callers have given up.
func (l *leader) next() *call {
	l.callsMu.Lock()
	defer l.callsMu.Unlock()
	for len(l.turns) > 0 {
		from := l.turns[0]
		if len(from.calls) == 0 {
			delete(l.callers, from.name)
			l.turns = l.turns[1:]
			continue
		}
		c := from.calls[0]
		from.calls[0] = nil
		from.calls = from.calls[1:]
		from.bytes -= c.size
		l.waitingBytes -= c.size
		if c.ctx.Err() == nil && time.Since(c.arrived) < maxWait {
			return c
		}
		c.done(failed(errThrottled, true))
	}
	return nil
}

func (l *leader) endTurn() {
	l.callsMu.Lock()
	defer l.callsMu.Unlock()
	if len(l.turns) > 1 {
		l.turns = append(l.turns[1:], l.turns[0])
	}
}

// SetMetadata does nothing, because the store has no settings.
func (l *leader) SetMetadata(*metadata.State) {}

func (l *leader) Close() {
	l.callsMu.Lock()
	l.closed = true
	l.callsMu.Unlock()
	for c := l.next(); c != nil; c = l.next() {
		c.done(failed(ledger.ErrNotLeader, true))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.log.Close(ledger.ErrNotLeader)
}

// Step answers the calls that are committed, runs waiting calls, and appends at most one entry.
func (l *leader) Step() (time.Duration, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.log.Ready() {
		return l.log.Replay(l.apply)
	}
	if err := l.log.RespondToCommitted(); err != nil || !l.log.HasRoom() {
		return idle, err
	}
	entry := &pb.LeaseEntry{}
	compacts := l.compact(entry)
	dumped := len(entry.Changes)
	results := l.execute(entry)
	expired := l.expire(entry)
	redacted := l.redact(entry)
	if !compacts && !expired && !redacted && len(results) == 0 {
		return idle, nil
	}
	l.texts.observe(entry.Changes[dumped:])
	l.growth += entryOverhead
	err := l.log.Append(entry, func(err error) {
		for _, r := range results {
			if err != nil {
				r.response = failed(err, !r.changed)
			}
			r.done(r.response)
		}
	})
	if err != nil {
		for _, r := range results {
			r.done(failed(err, true))
		}
	}
	return idle, err // the commit wakes the leader
}

// apply applies an encoded entry to the store, and reports whether the entry is valid.
func (l *leader) apply(data []byte) bool {
	var e pb.LeaseEntry
	l.growth += entryOverhead + len(data)
	if proto.Unmarshal(data, &e) != nil {
		return false
	}
	l.texts.observe(e.Changes)
	l.texts.eraseBelow = max(l.texts.eraseBelow, e.EraseBelow)
	return !slices.ContainsFunc(e.Changes, func(c *pb.LeaseChange) bool { return l.store.Apply(c) != nil })
}

// execute runs the waiting calls that fit an entry.
func (l *leader) execute(entry *pb.LeaseEntry) (results []result) {
	began, nowMs := time.Now(), l.clock.ArrivalMs()
	var written, answered int
	for room := !l.log.HasHole(); room; room = written < entryChanges && answered < entryAnswers && time.Since(began) < entryTime {
		c := l.next()
		if c == nil {
			break
		}
		response, changes := l.store.Execute(c.request, nowMs)
		if c.request.GetSearch() != nil {
			response.NowMs = nowMs
		}
		for _, change := range changes {
			written += proto.Size(change)
		}
		answered += callOverhead + proto.Size(response)
		entry.Changes = append(entry.Changes, changes...)
		results = append(results, result{response, len(changes) > 0, c.done})
	}
	l.endTurn()
	l.growth += written
	return results
}

// expire runs the next part of the sweep if it is due, and reports whether it has added to the entry.
// The ledger gets ordinary deletions, so a replay needs no clock.
func (l *leader) expire(entry *pb.LeaseEntry) bool {
	nowMs := l.clock.ClusterMs()
	sinceSweepMs := nowMs - l.sweptMs
	sweptRecently := sinceSweepMs >= 0 && sinceSweepMs < idle.Milliseconds()
	if sweptRecently || l.log.HasHole() {
		return false
	}
	changes, more := l.store.Expire(nowMs)
	if !more {
		l.sweptMs = nowMs
	}
	entry.Changes = append(entry.Changes, changes...)
	l.growth += proto.Size(&pb.LeaseEntry{Changes: changes})
	return len(changes) > 0
}

// compact puts the next part of a compaction into an empty entry, and reports whether it did. A compaction begins when the ledger
// has doubled, so a replay reads about one to four times the store. It also begins if the ledger has a hole (see
// ledger.Writer.HasHole), or if old entries have an error text that must be erased (texts.go).
func (l *leader) compact(entry *pb.LeaseEntry) bool {
	if l.compaction == nil {
		if l.growth < max(minGrowth, l.dumped) && !l.log.HasHole() && !l.texts.mustErase() {
			return false
		}
		entry.EraseBelow = l.texts.beginCompaction(l.log.BeginCompaction())
		l.compaction = &leasestore.Cursor{}
		l.dumped, l.growth = 0, 0
	}
	var done bool
	entry.Changes, done = l.store.Dump(l.compaction, dumpPart)
	if done {
		l.log.EndCompaction()
		l.compaction = nil
	}
	l.dumped += proto.Size(entry)
	return true
}
