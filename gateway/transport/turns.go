package transport

import (
	"cmp"
	"hash/maphash"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// This file limits the CPU time of unauthenticated connections. Work is an estimate of that time, in received bytes. An allowance
// is a token bucket of work that many connections share.
//
// A connection collects its work as debt. Once the debt reaches turnWork, the connection pays it from its allowance before it
// reads on. If the allowance is empty, the connection waits for its turn. A valid signature refunds all that the connection has
// paid, so only wasted work uses up an allowance.
const (
	workRate    = 16 << 20 // an allowance grows by this much per second and processor
	workBurst   = 32 << 20
	turnWork    = 64 << 10     // a connection pays after this much work, so a small first request never waits
	readWork    = 2 << 10      // the minimum for a read from the socket
	refusalWork = 2 * turnWork // for a request without a valid signature
)

// turns decides when unauthenticated connections may read.
type turns struct {
	// Addresses that have sent a valid signature have a separate allowance, so that floods from other
	// addresses do not delay them.
	known, unknown *rate.Limiter
	seed           maphash.Seed
	sources        [1 << 16]atomic.Uint64 // hashes of known addresses; a newer one may replace an older one

	mu sync.Mutex
	// lanes has the waiting connections of each address. Only the first waits for the allowance, so an
	// address gains nothing from more connections. The others are sorted by rank.
	lanes map[string][]*turn
}

// A turn is a waiting connection's place in its lane. The lowest rank goes first, and then the earliest arrival.
type turn struct {
	rank, arrival int64
	first         chan struct{} // closed when the turn is the first of its lane
}

func newTurns() *turns {
	r := workRate * rate.Limit(runtime.GOMAXPROCS(0))
	return &turns{
		known: rate.NewLimiter(r, workBurst), unknown: rate.NewLimiter(r, workBurst),
		seed: maphash.MakeSeed(), lanes: make(map[string][]*turn),
	}
}

func (t *turns) allowance(source string) *rate.Limiter {
	if sum := maphash.String(t.seed, source); t.sources[uint16(sum)].Load() == sum {
		return t.known
	}
	return t.unknown
}

// refund returns what a connection has paid, and makes its address known. Reserving a negative amount adds tokens.
func (t *turns) refund(p *peer) {
	p.allowance.ReserveN(time.Now(), -int(p.paid.Swap(0)))
	p.declared.Store(0)
	sum := maphash.String(t.seed, p.source)
	t.sources[uint16(sum)].Store(sum)
}

// declare records the length of a large body, and makes the connection pay before it reads on.
func (p *peer) declare(length int64) {
	if p.isUnauthenticated() {
		p.declared.Add(max(0, length) + 2*turnWork)
		p.debt.Add(turnWork)
	}
}

// awaitTurn pays for the connection's work, and waits if the allowance is used up.
func (p *peer) awaitTurn() {
	if p.debt.Load() < turnWork {
		return
	}
	// Debt above the cap is forgiven. The cap keeps a payment below workBurst, above which the limiter would never grant it.
	g, debt := p.guard, min(p.debt.Swap(0), 16*turnWork)
	if p.allowance.AllowN(time.Now(), int(debt)) {
		p.paid.Add(debt)
		return
	}
	g.metrics.Paced.Inc()
	// The connection that needs the least work in total goes first. Its rank stays the same during a
	// body, so bodies finish one after another and their refunds come early.
	g.mu.Lock()
	mine := &turn{max(p.declared.Load(), p.paid.Load()+debt), p.arrival, make(chan struct{})}
	g.mu.Unlock()
	g.turns.join(p.source, mine)
	defer g.turns.leave(p.source, mine)
	select {
	case <-mine.first:
	case <-p.pending.Done():
		return
	}
	select {
	case <-time.After(p.allowance.ReserveN(time.Now(), int(debt)).Delay()):
		p.paid.Add(debt)
	case <-p.pending.Done():
		// Limiter.WaitN would keep this reservation if later reservations exist. Closed connections could
		// then overdraw the allowance without limit.
		p.allowance.ReserveN(time.Now(), -int(debt))
	}
}

func (t *turns) join(source string, mine *turn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	lane := t.lanes[source]
	if len(lane) == 0 {
		t.lanes[source] = []*turn{mine}
		close(mine.first)
		return
	}
	i, _ := slices.BinarySearchFunc(lane[1:], mine, func(a, b *turn) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.arrival, b.arrival))
	})
	t.lanes[source] = slices.Insert(lane, 1+i, mine)
}

func (t *turns) leave(source string, mine *turn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.Index(t.lanes[source], mine)
	lane := slices.Delete(t.lanes[source], i, i+1)
	t.lanes[source] = lane
	if len(lane) == 0 {
		delete(t.lanes, source)
	} else if i == 0 {
		if rand.N(4) == 0 { // ignore the ranks, so that small bodies cannot starve large bodies
			i = rand.N(len(lane))
			next := lane[i]
			copy(lane[1:], lane[:i])
			lane[0] = next
		}
		close(lane[0].first)
	}
}
