package transport

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/time/rate"

	"shardstream/gateway/metrics"
	"shardstream/internal/membudget"
)

// guard limits the memory and CPU time of unauthenticated connections. A connection is unauthenticated until
// it has carried a valid signature. A server without authentication has no guard.
type guard struct {
	metrics       *metrics.Metrics
	authenticated *membudget.Budget // counts the proven connections of each access key
	turns         *turns
	maxCost       int64 // of all unauthenticated connections, in bytes

	mu              sync.Mutex // protects the fields below
	unauthenticated map[*peer]struct{}
	cost            int64 // the total of unauthenticated
	arrivals        int64 // counts connections, as a clock for their age
}

func newGuard(connections int, maxCost int64, m *metrics.Metrics) *guard {
	return &guard{
		metrics: m, authenticated: membudget.New(int64(connections)), turns: newTurns(), maxCost: maxCost, unauthenticated: make(map[*peer]struct{}),
	}
}

func (g *guard) countUnauthenticated() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.unauthenticated)
}

// peer is a guarded connection, below TLS. The methods that requests call accept a nil peer.
type peer struct {
	net.Conn
	guard   *guard
	source  string                 // see sourceOf
	hasTLS  bool                   // the listener has put TLS on top of the connection
	key     atomic.Pointer[string] // the access key of the latest valid signature; nil while unauthenticated
	inBody  atomic.Bool            // a handler is reading an HTTP/1.1 body
	pending context.Context        // ends when the connection is proven or closed
	settle  context.CancelFunc

	allowance *rate.Limiter // turns.known or turns.unknown; pays for the connection's work
	debt      atomic.Int64  // work since the last turn
	paid      atomic.Int64  // work that a valid signature would refund
	declared  atomic.Int64  // the total work that the connection's large bodies need

	// guard.mu protects these fields.
	arrival int64  // guard.arrivals when the connection came, or last counted as new
	cost    int64  // an estimate of the connection's memory
	counted string // the owner in guard.authenticated, or ""
}

func addrPort(a net.Addr) netip.AddrPort {
	tcp, _ := a.(*net.TCPAddr)
	return tcp.AddrPort()
}

// sourceOf returns an IPv4 address, or the /64 of an IPv6 address, because one host often owns a /64.
func sourceOf(a netip.Addr) string {
	a = a.Unmap()
	if a.Is6() {
		return netip.PrefixFrom(a, 64).Masked().String()
	}
	return a.String()
}

func (g *guard) add(c net.Conn) *peer {
	p := &peer{Conn: c, guard: g, source: sourceOf(addrPort(c.RemoteAddr()).Addr())}
	p.allowance = g.turns.allowance(p.source)
	p.pending, p.settle = context.WithCancel(context.Background())
	g.mu.Lock()
	g.arrivals++
	p.arrival = g.arrivals
	g.unauthenticated[p] = struct{}{}
	p.setCostLocked(connCost)
	g.mu.Unlock()
	return p
}

func (p *peer) isUnauthenticated() bool { return p != nil && p.key.Load() == nil }

// authenticatedKey returns the access key of the connection's latest valid signature, or "".
func (p *peer) authenticatedKey() string {
	if p == nil || p.isUnauthenticated() {
		return ""
	}
	return *p.key.Load()
}

// charge adds to the cost (memory) and the work (CPU time) of an unauthenticated connection. cost may be negative. If the total
// cost is then too high, charge evicts connections, possibly this one. It returns false if it finds the connection closed
// already.
func (p *peer) charge(cost, work int) bool {
	if !p.isUnauthenticated() {
		return true
	}
	p.debt.Add(int64(work))
	g := p.guard
	g.mu.Lock()
	_, there := g.unauthenticated[p]
	if there {
		p.setCostLocked(max(connCost, p.cost+int64(cost)))
	}
	full := g.cost > g.maxCost
	g.mu.Unlock()
	if full {
		g.evict(g.maxCost)
	}
	return there || !p.isUnauthenticated()
}

func (p *peer) setCostLocked(cost int64) {
	p.guard.cost += cost - p.cost
	p.cost = cost
}

func (p *peer) removeLocked() {
	p.setCostLocked(0)
	delete(p.guard.unauthenticated, p)
	p.settle()
}

// evict closes unauthenticated connections if their total cost is above limit. It frees a sixteenth of the
// cost, so that few calls have to sort the connections.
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
	all := make([]candidate, 0, len(g.unauthenticated))
	for p := range g.unauthenticated {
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
	for goal := min(g.cost, g.maxCost) / 16 * 15; g.cost > goal; n++ {
		all[n].removeLocked()
	}
	g.mu.Unlock()
	g.metrics.Evicted.Add(float64(n))
	for _, c := range all[:n] {
		c.Close()
	}
}

// markAuthenticated records a valid signature. If the key has used up its share of the connections, the connection stays
// unauthenticated, so that one key can't fill the server with connections that the guard never evicts. Its age and its cost then
// start again, like those of a new connection.
func (p *peer) markAuthenticated(key string) {
	if p == nil || p.authenticatedKey() == key {
		return
	}
	g := p.guard
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, there := g.unauthenticated[p]; there {
		g.turns.refund(p)
		p.arrival = g.arrivals
		if !g.authenticated.For(key).TryAcquire(1) {
			p.setCostLocked(connCost)
			return
		}
		p.counted = key
		p.removeLocked()
	}
	p.key.Store(new(key))
}

func (p *peer) Read(b []byte) (int, error) {
	if !p.isUnauthenticated() {
		return p.Conn.Read(b)
	}
	p.awaitTurn()
	n, err := p.Conn.Read(b[:min(len(b), turnWork)])
	p.charge(n*byteCost, max(n, readWork))
	return n, err
}

func (p *peer) Close() error {
	g := p.guard
	g.mu.Lock()
	p.removeLocked()
	if p.counted != "" {
		g.authenticated.For(p.counted).Release(1)
		p.counted = ""
	}
	g.mu.Unlock()
	return p.Conn.Close()
}
