// Package dns resolves the host names to which this process connects.
//
// The system's resolver waits 5 s for a name server before it asks the next one, which is longer than most of our deadlines. So a
// query outlives the call that started it, and later calls use its result. The last result also stands in while DNS is slow or
// fails. It is not a cache: every call starts a query or joins a running one. So with healthy DNS, the next call follows a name
// that has moved.
package dns

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"shardstream/internal/parallel"
	"shardstream/internal/wait"
)

const (
	// A query that takes longer than slowAfter is slow. For slowMemory afterwards, callers do not wait for that name.
	slowAfter  = time.Second
	slowMemory = time.Minute
	// queryTimeout is only a backstop. The timeouts in resolv.conf normally end a query.
	queryTimeout = 2 * time.Minute
	maxNames     = 4096
	warnEvery    = time.Minute
)

// Resolver runs at most one query per name at a time, and keeps the last good result of each name.
type Resolver struct {
	lookupHost func(ctx context.Context, host string) ([]string, error)

	mu       sync.Mutex // protects all below, and the entries
	names    map[string]*entry
	logger   *slog.Logger
	warnedAt time.Time
}

// entry is what the resolver knows about a name. After the first query, either ips or err is set.
type entry struct {
	ips    []string
	err    error
	latest *query
	slowAt time.Time // when the previous query ended, if it was slow
}

type query struct {
	started time.Time
	done    chan struct{} // closed when ips or err is set
	ips     []string
	err     error
}

// NewResolver returns a resolver whose queries call lookupHost, which must return an address or an error.
func NewResolver(lookupHost func(ctx context.Context, host string) ([]string, error)) *Resolver {
	return &Resolver{lookupHost: lookupHost, names: make(map[string]*entry), logger: slog.New(slog.DiscardHandler)}
}

// SetLogger sets the logger for warnings about slow and failed queries.
func (r *Resolver) SetLogger(logger *slog.Logger) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.logger = logger
}

// IsName reports whether a host needs a lookup.
func IsName(host string) bool {
	_, err := netip.ParseAddr(host)
	return host != "" && err != nil
}

// Lookup returns the IP addresses of a host. It waits for the first query of a name until ctx ends. It waits only
// briefly for later queries, and otherwise returns the previous result.
func (r *Resolver) Lookup(ctx context.Context, host string) ([]string, error) {
	if !IsName(host) {
		return []string{host}, nil
	}
	e, q := r.start(host)
	select {
	case <-q.done:
	case <-r.fallbackTimer(ctx, e):
	case <-ctx.Done():
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if e.ips == nil {
		return nil, cmp.Or(e.err, noResponse(ctx, host))
	}
	return slices.Clone(e.ips), nil
}

// LookupFresh is like Lookup, but never returns a previous result. Use it to decide whether to trust an address.
func (r *Resolver) LookupFresh(ctx context.Context, host string) ([]string, error) {
	if !IsName(host) {
		return []string{host}, nil
	}
	_, q := r.start(host)
	select {
	case <-q.done:
		return slices.Clone(q.ips), q.err
	case <-ctx.Done():
		return nil, noResponse(ctx, host)
	}
}

func noResponse(ctx context.Context, host string) error {
	return &net.DNSError{Err: "no name server has responded yet", Name: host, IsTimeout: true, UnwrapErr: ctx.Err()}
}

// Prefetch starts a query for each HOST:PORT, and does not wait.
func (r *Resolver) Prefetch(addresses ...string) {
	for _, address := range addresses {
		if host := Host(address); IsName(host) {
			r.start(host)
		}
	}
}

// Await resolves each HOST:PORT concurrently. A caller that does not retry calls Await before it starts its deadline.
func (r *Resolver) Await(ctx context.Context, addresses ...string) {
	parallel.Each(addresses, len(addresses), func(_ int, address string) {
		_, _ = r.Lookup(ctx, Host(address)) // the dial reports an error
	})
}

// Host returns the host of HOST:PORT, or "" if the address is malformed.
func Host(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

// fallbackTimer fires when a caller should settle for the previous result. It is nil if there is no such result.
func (r *Resolver) fallbackTimer(ctx context.Context, e *entry) <-chan time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e.ips == nil && e.err == nil {
		return nil
	}
	limit := slowAfter
	if time.Since(e.slowAt) < slowMemory {
		limit = 0
	}
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/4) // the caller needs the rest to connect
	}
	return time.After(limit - time.Since(e.latest.started))
}

// start returns the running query of a name, and starts one if there is none.
func (r *Resolver) start(host string) (*entry, *query) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.names[host]
	if e == nil {
		r.makeRoomLocked()
		e = new(entry)
		r.names[host] = e
	}
	if e.latest == nil || wait.IsClosed(e.latest.done) {
		e.latest = &query{started: time.Now(), done: make(chan struct{})}
		go r.run(host, e, e.latest)
	}
	return e, e.latest
}

// makeRoomLocked forgets the least recently queried name if the resolver is full.
func (r *Resolver) makeRoomLocked() {
	if len(r.names) < maxNames {
		return
	}
	oldest, oldestAt := "", time.Now()
	for host, e := range r.names {
		if !e.latest.started.After(oldestAt) {
			oldest, oldestAt = host, e.latest.started
		}
	}
	delete(r.names, oldest)
}

func (r *Resolver) run(host string, e *entry, q *query) {
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	q.ips, q.err = r.lookupHost(ctx, host)
	took := time.Since(q.started)
	// "No such host" is a response, not a failure. The addresses of a deleted name may belong to someone else by now.
	responded := q.err == nil || isNotFound(q.err)

	r.mu.Lock()
	defer r.mu.Unlock()
	defer close(q.done)
	if responded || e.ips == nil {
		e.ips, e.err = q.ips, q.err
	}
	e.slowAt = time.Time{}
	if took > slowAfter {
		e.slowAt = time.Now()
	}
	if (!responded || took > slowAfter) && time.Since(r.warnedAt) >= warnEvery {
		r.warnedAt = time.Now()
		r.logger.Warn("DNS lookup failed or was slow; check all name servers in /etc/resolv.conf",
			"name", host, "took", took.Round(time.Millisecond), "addresses_in_use", e.ips, "error", q.err)
	}
}
