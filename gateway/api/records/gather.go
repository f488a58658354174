package records

import (
	"slices"
	"sync"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A put that is spread over many shards consists of small batches, and each batch has a fixed cost on every replica and for every
// reader. So while the leaders are short of CPU, such puts of a stream share rounds, which merge their batches.
//
// How long a put waits for others depends on its producer's pause, which is the time since the producer's last response:
//   - After a long pause, the put waits for the next tick: the next multiple of an interval on the cluster's clock. So all
//     gateways start their rounds together. The interval is at most half of the pause, which bounds how much the wait slows the
//     producer down.
//   - A put without such an interval is eager. It starts the round, unless many eager puts are in flight. Then it waits until few
//     are left, or until the round has as many eager puts as are in flight.
//   - An eager put is also prompt if its pause is less than half the duration of the last round. Its producer will probably send
//     again right after the response. So after a round, eager puts wait for that round's prompt producers to return, at most for
//     as long as the round took. These producers thus keep sharing their rounds.
//
// A round starts when the wait of any of its puts ends.

const (
	// A put is scattered if it has at least scatteredBatches batches, of at most scatteredBatchSize bytes on average. A round
	// waits for its slowest shard, but the producer of such puts would soon wait for that shard anyway.
	scatteredBatches   = 4
	scatteredBatchSize = 16 << 10
	// A round starts at once when it has roundPuts puts or roundBytes bytes.
	roundPuts  = 64
	roundBytes = 2 << 20
	// The intervals of ticks double from minTick to maxTick, so each tick of a long interval is also a tick of all shorter ones.
	minTick, maxTick = 5 * time.Millisecond, 80 * time.Millisecond
	// An interval is at most roundsPerTick times as long as the last round, so it grows with the overload.
	roundsPerTick = 8
	// fewEager is how many eager puts may be in flight before further ones queue.
	fewEager = 4
)

// mayShareRound reports whether a put gains from a shared round. Leaders deduplicate and throttle only whole
// batches, so a retry goes alone, as does any put to shards with limits.
func (p *put) mayShareRound(m *metadata.View) bool {
	if p.key != nil && p.codec != stream.NoCodec {
		return false // the batch's size would show one producer whether its guess matches another's records
	}
	isScattered := len(p.groups) >= scatteredBatches && p.bytes <= min(len(p.groups)*scatteredBatchSize, roundBytes)
	return isScattered && p.attempt <= 1 && p.rounds == 1 && !slices.ContainsFunc(m.Brokers, (*pb.Broker).GetShardLimits)
}

// A gatherer decides which puts of a stream share a round, and when it starts. The zero value is ready for use.
type gatherer struct {
	mu            sync.Mutex
	next          *sharedRound  // nil if no put waits
	unfinished    int           // puts that wait or are in flight
	eagerInFlight int           // puts
	returning     int           // prompt producers that have had their response, and have not sent their next put
	returnLimit   *time.Timer   // sets returning to 0; nil until that is first above 0
	overlappedAt  time.Time     // when a put last joined while another was unfinished
	busyRound     time.Duration // how long the last round took; 0 unless its leaders were short of CPU
}

// gatherers has a gatherer for each stream. Streams with the same slot only get smaller rounds.
type gatherers [1024]gatherer

func (all *gatherers) of(v *metadata.Stream) *gatherer { return &all[v.Id%uint64(len(all))] }

// A sharedRound belongs to the goroutine of its first put, which uses the other puts until done is closed.
type sharedRound struct {
	stream       *metadata.Stream
	puts         []*put
	bytes, eager int
	prompt       int       // at most eager
	startedAt    time.Time // set before started is closed
	started      chan struct{}
	done         chan struct{}
}

// share adds p to a round, and returns that round once it has been sent. The goroutine of the round's first put calls its send
// function for all puts. nowMs is the cluster's time.
func (g *gatherer) share(p *put, v *metadata.Stream, nowMs int64, send func([]*put) (isShortOfCPU bool)) *sharedRound {
	r, isFirst, limit := g.join(p, v, nowMs)
	select {
	case <-r.started:
	case <-time.After(limit):
		g.start(r)
	}
	if !isFirst {
		<-r.done
		return r
	}
	isShortOfCPU := false
	defer func() { g.finish(r, isShortOfCPU) }()
	isShortOfCPU = send(r.puts)
	return r
}

// join adds p to the next round, and returns for how long it may wait.
func (g *gatherer) join(p *put, v *metadata.Stream, nowMs int64) (r *sharedRound, isFirst bool, limit time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.next != nil && !g.next.accepts(p, v) {
		g.startLocked()
	}
	if g.next == nil {
		g.next = &sharedRound{stream: v, started: make(chan struct{}), done: make(chan struct{})}
	}
	if g.unfinished > 0 {
		g.overlappedAt = time.Now()
	}
	g.unfinished++
	r = g.next
	r.puts = append(r.puts, p)
	r.bytes += p.bytes
	limit = maxTick // for an eager put behind a round that hangs
	switch tick := g.tickLocked(p.pause); {
	case p.pause < g.busyRound/2:
		r.eager++
		r.prompt++
		g.returning = max(g.returning-1, 0)
	case tick == 0:
		r.eager++
	default:
		limit = tick - time.Duration(nowMs)*time.Millisecond%tick
	}
	g.startIfDueLocked()
	return r, len(r.puts) == 1, limit
}

// tickLocked returns the interval of ticks for a put whose producer has paused for this long, or 0 if the put is eager.
func (g *gatherer) tickLocked(pause time.Duration) time.Duration {
	// Waiting gains nothing without another producer. Only puts that overlapped during this producer's pause prove that there is
	// one, because an earlier put alone may be this producer's, on another connection.
	if hasCompany := time.Since(g.overlappedAt) < min(pause, maxTick); !hasCompany {
		return 0
	}
	for tick := maxTick; tick >= minTick; tick /= 2 {
		if tick <= min(pause/2, roundsPerTick*g.busyRound) {
			return tick
		}
	}
	return 0
}

// accepts reports whether p has the round's routes, settings and data key. It also keeps a replayed request out of the original's
// round, where the leader would not recognise it (I22).
func (r *sharedRound) accepts(p *put, v *metadata.Stream) bool {
	isCopy := func(other *put) bool { return other.request == p.request }
	return r.stream == v && r.puts[0].keyID == p.keyID && !slices.ContainsFunc(r.puts, isCopy)
}

// startIfDueLocked starts the next round unless it must wait. Many eager producers form two or three groups that take turns.
func (g *gatherer) startIfDueLocked() {
	r := g.next
	if r == nil {
		return
	}
	isFull := len(r.puts) >= roundPuts || r.bytes >= roundBytes
	hasTurn := r.eager > 0 && g.returning == 0 && (g.eagerInFlight < fewEager || r.eager >= g.eagerInFlight)
	if isFull || hasTurn || g.busyRound == 0 {
		g.startLocked()
	}
}

func (g *gatherer) start(r *sharedRound) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.next == r {
		g.startLocked()
	}
}

func (g *gatherer) startLocked() {
	g.eagerInFlight += g.next.eager
	g.next.startedAt = time.Now()
	close(g.next.started)
	g.next = nil
}

func (g *gatherer) finish(r *sharedRound, isShortOfCPU bool) {
	defer close(r.done)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.unfinished -= len(r.puts)
	g.eagerInFlight -= r.eager
	g.busyRound = 0
	if isShortOfCPU {
		g.busyRound = time.Since(r.startedAt)
		g.awaitReturnLocked(r.prompt)
	}
	g.startIfDueLocked()
}

// awaitReturnLocked makes eager puts wait for this many more prompt producers, at most for as long as the last round took.
func (g *gatherer) awaitReturnLocked(producers int) {
	if producers == 0 {
		return
	}
	g.returning += producers
	if g.returnLimit == nil {
		g.returnLimit = time.AfterFunc(g.busyRound, g.stopAwaitingReturn)
	}
	g.returnLimit.Reset(g.busyRound)
}

func (g *gatherer) stopAwaitingReturn() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.returning = 0
	g.startIfDueLocked()
}
