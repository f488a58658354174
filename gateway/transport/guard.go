package transport

import (
	"cmp"
	"context"
	"math/bits"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"shardstream/gateway/metrics"
)

const (
	// maxUnproven limits the total cost in bytes of unproven connections.
	maxUnproven = 256 << 20

	// Work is measured in bytes, like costs. Work that leads to no valid signature is waste. A flood
	// begins when waste exceeds wasteRate a second by wasteBurst, and ends after floodTime without that.
	wasteRate   = 8 << 20
	wasteBurst  = 32 << 20
	floodTime   = time.Minute
	refusalWork = turnWork
	// During a flood, unproven connections share floodRate a second and processor. A connection waits
	// for its turn after turnBytes from the socket or turnWork of work, so a small first request never
	// waits.
	floodRate = 32 << 20
	turnBytes = 32 << 10
	turnWork  = 128 << 10
)

// guard limits the memory and processor time of unproven connections. A connection is unproven until
// it has carried a valid signature. A server without authentication has no guard.
type guard struct {
	metrics *metrics.Metrics
	proven  *Budget // counts the proven connections of each access key

	waste, turns *rate.Limiter
	floodEnd     atomic.Pointer[time.Time]

	mu       sync.Mutex // protects the fields below
	lanes    map[laneKey]*lane
	unproven map[*peer]struct{}
	cost     int64 // the total of unproven
	arrivals int64 // counts connections, as a clock for their age
}

// lane is a queue of connections from one address. Only the connection at the front waits for a turn,
// so an address gains nothing from more connections.
type lane struct {
	front chan struct{} // a semaphore
	users int           // protected by guard.mu
}

type laneKey struct {
	source string
	level  int
}

func newGuard(connections int, m *metrics.Metrics) *guard {
	return &guard{
		metrics: m, proven: NewBudget(int64(connections)), lanes: make(map[laneKey]*lane), unproven: make(map[*peer]struct{}),
		waste: rate.NewLimiter(wasteRate, wasteBurst), turns: rate.NewLimiter(floodRate*rate.Limit(runtime.GOMAXPROCS(0)), 8*turnWork),
	}
}

// peer is a guarded connection, below TLS. The methods that requests call accept a nil peer.
type peer struct {
	net.Conn
	guard   *guard
	source  string                 // see sourceOf
	key     atomic.Pointer[string] // the access key of the latest valid signature; nil while unproven
	refused atomic.Bool            // the connection has carried an invalid signature
	inBody  atomic.Bool            // a handler is reading an HTTP/1.1 body
	pending context.Context        // ends when the connection is proven or closed
	settle  context.CancelFunc

	received int64        // bytes since the last turn; only Read uses it
	turns    uint         // turns so far; only Read uses it
	debt     atomic.Int64 // work since the last turn

	// guard.mu protects these fields.
	arrival int64
	cost    int64  // an estimate of the connection's memory
	work    int64  // work that has not yet counted as waste
	counted string // the owner in guard.proven, or ""
}

func addrPort(a net.Addr) netip.AddrPort {
	tcp, _ := a.(*net.TCPAddr)
	return tcp.AddrPort()
}

// sourceOf returns an IPv4 address, or the /64 of an IPv6 address, because one host often owns a /64.
func sourceOf(a netip.Addr) string {
	if a = a.Unmap(); a.Is6() {
		return netip.PrefixFrom(a, 64).Masked().String()
	}
	return a.String()
}

func (g *guard) add(c net.Conn) *peer {
	p := &peer{Conn: c, guard: g, source: sourceOf(addrPort(c.RemoteAddr()).Addr())}
	p.pending, p.settle = context.WithCancel(context.Background())
	g.mu.Lock()
	g.arrivals++
	p.arrival = g.arrivals
	g.unproven[p] = struct{}{}
	g.mu.Unlock()
	p.charge(connCost, 0)
	return p
}

func (p *peer) isUnproven() bool { return p != nil && p.key.Load() == nil }

// provenKey returns the access key of the connection's latest valid signature, or "".
func (p *peer) provenKey() string {
	if p == nil || p.isUnproven() {
		return ""
	}
	return *p.key.Load()
}

// charge adds to the cost and the work of an unproven connection. cost may be negative. charge returns
// false if the connection was closed.
func (p *peer) charge(cost, work int) bool {
	if !p.isUnproven() {
		return true
	}
	p.debt.Add(int64(work))
	g := p.guard
	g.mu.Lock()
	_, there := g.unproven[p]
	if there {
		p.setCostLocked(max(connCost, p.cost+int64(cost)))
		p.work += int64(work)
	}
	full := g.cost > maxUnproven
	g.mu.Unlock()
	if full {
		g.evict(maxUnproven)
	}
	return there || !p.isUnproven()
}

func (p *peer) setCostLocked(cost int64) {
	p.guard.cost += cost - p.cost
	p.cost = cost
}

func (p *peer) removeLocked() {
	p.setCostLocked(0)
	delete(p.guard.unproven, p)
	p.settle()
}

// evict closes unproven connections if their total cost is above limit. It frees a sixteenth of the
// cost, so that it rarely has to sort.
//
// A connection's score is its cost times its age, plus the score of the next younger connection from
// its address. So the address that holds the most loses its oldest connections first. If all
// addresses hold little, the oldest connections go first.
func (g *guard) evict(limit int64) {
	type candidate struct {
		*peer
		score float64
	}
	g.mu.Lock()
	if g.cost <= limit {
		g.mu.Unlock()
		return
	}
	all := make([]candidate, 0, len(g.unproven))
	for p := range g.unproven {
		all = append(all, candidate{peer: p})
	}
	slices.SortFunc(all, func(a, b candidate) int { return cmp.Compare(b.arrival, a.arrival) })
	scores := make(map[string]float64)
	for i, c := range all {
		scores[c.source] += float64(c.cost) * float64(g.arrivals-c.arrival+1)
		all[i].score = scores[c.source]
	}
	slices.SortFunc(all, func(a, b candidate) int { return cmp.Compare(b.score, a.score) })
	n := 0
	for goal := min(g.cost, maxUnproven) / 16 * 15; g.cost > goal; n++ {
		all[n].removeLocked()
	}
	g.mu.Unlock()
	g.metrics.Evicted.Add(float64(n))
	for _, c := range all[:n] {
		c.Close()
	}
}

// prove records a valid signature. If the key has used up its share of the connections, the
// connection stays unproven, but counts as new.
func (p *peer) prove(key string) {
	if p == nil || p.provenKey() == key {
		return
	}
	g := p.guard
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, there := g.unproven[p]; there {
		p.work, p.arrival = 0, g.arrivals
		if !g.proven.For(key).TryAcquire(1) {
			p.setCostLocked(connCost)
			return
		}
		p.counted = key
		p.removeLocked()
	}
	p.key.Store(new(key))
}

// refuse records a request without a valid signature.
func (p *peer) refuse() {
	if !p.isUnproven() {
		return
	}
	p.refused.Store(true)
	p.charge(0, refusalWork)
	p.guard.mu.Lock()
	defer p.guard.mu.Unlock()
	p.wasteLocked()
}

func (p *peer) wasteLocked() {
	if now := time.Now(); p.work > 0 && !p.guard.waste.AllowN(now, int(p.work)) {
		p.guard.floodEnd.Store(new(now.Add(floodTime)))
	}
	p.work = 0
}

func (p *peer) Read(b []byte) (int, error) {
	if !p.isUnproven() {
		return p.Conn.Read(b)
	}
	if p.received >= turnBytes || p.debt.Load() >= turnWork {
		p.awaitTurn()
	}
	n, err := p.Conn.Read(b[:min(len(b), turnBytes)])
	p.received += int64(n)
	p.charge(n*byteCost, n)
	return n, err
}

// awaitTurn waits during a flood until the connection may read again.
func (p *peer) awaitTurn() {
	g, debt := p.guard, p.debt.Swap(0)
	// Good clients may share their address with attackers. So an address has several lanes, and a
	// connection moves on after 4, 32 and 256 turns. Refusals and floods of frames lead to the last lane.
	const last = 3
	key := laneKey{p.source, min(bits.Len(p.turns)/3, last)}
	if p.refused.Load() || debt > 16*p.received {
		key.level = last
	}
	p.turns++
	p.received = 0
	if end := g.floodEnd.Load(); end == nil || time.Until(*end) < 0 {
		return
	}
	g.metrics.Paced.Inc()
	g.mu.Lock()
	l := g.lanes[key]
	if l == nil {
		l = &lane{front: make(chan struct{}, 1)}
		g.lanes[key] = l
	}
	l.users++
	g.mu.Unlock()
	select {
	case l.front <- struct{}{}:
		_ = g.turns.WaitN(p.pending, min(int(debt), g.turns.Burst())) // fails only if p.pending ends
		<-l.front
	case <-p.pending.Done():
	}
	g.mu.Lock()
	if l.users--; l.users == 0 {
		delete(g.lanes, key)
	}
	g.mu.Unlock()
}

func (p *peer) Close() error {
	g := p.guard
	g.mu.Lock()
	p.removeLocked()
	p.wasteLocked()
	if p.counted != "" {
		g.proven.For(p.counted).Release(1)
		p.counted = ""
	}
	g.mu.Unlock()
	return p.Conn.Close()
}
