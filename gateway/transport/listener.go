package transport

import (
	"cmp"
	"crypto/tls"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"shardstream/internal/membudget"
	"shardstream/internal/tcp"
	"shardstream/internal/wait"
)

// minIdle is how long a connection must be idle before a new one may replace it. A client that has just connected or
// received a response is probably sending a request.
const minIdle = time.Second

// listener limits the number of connections, and wraps each in the guard, TLS and the quick path.
type listener struct {
	net.Listener
	server   *Server
	tls      *tls.Config
	warning  rate.Sometimes
	released chan struct{} // signals that a connection has closed
	closed   chan struct{}
	once     sync.Once

	mu   sync.Mutex
	open map[*quickConn]net.Conn // the values are below TLS, where Close does not wait for the client
}

func (s *Server) newListener(l net.Listener, config *tls.Config) *listener {
	return &listener{
		Listener: l, server: s, tls: config, warning: rate.Sometimes{Interval: time.Minute},
		released: make(chan struct{}, 1), closed: make(chan struct{}), open: make(map[*quickConn]net.Conn),
	}
}

func (l *listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if err := l.makeRoom(); err != nil {
		c.Close()
		return nil, err
	}
	q := &quickConn{socket: c, combiner: &combiningConn{Conn: tcp.WithRawSyscalls(c)}, server: l.server}
	q.idle.start()
	q.Conn = &boundedConn{Conn: q.combiner, release: func() { l.release(q) }}
	l.mu.Lock() // the guard may close the connection at once, and release must find it
	if g := l.server.guard; g != nil {
		q.peer = g.add(q.Conn)
		q.peer.hasTLS = l.tls != nil
		q.Conn = q.peer
	}
	l.open[q] = q.Conn
	l.mu.Unlock()
	if l.tls != nil {
		// TLS ends below net/http, so that net/http detects HTTP/2 by its preface. Older Java SDKs send
		// the preface without ALPN. The handshake runs in the first read, within HeaderTimeout.
		q.Conn = tls.Server(q.Conn, l.tls)
	}
	if !l.server.quick.add(q) {
		q.Close()
	}
	return q, nil
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

func (l *listener) release(q *quickConn) {
	l.mu.Lock()
	delete(l.open, q)
	l.mu.Unlock()
	wait.Wake(l.released)
}

func (l *listener) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.open)
}

// makeRoom closes connections or waits, until one more is within the limit.
func (l *listener) makeRoom() error {
	cfg := &l.server.cfg
	for {
		open, limit := l.count(), cfg.MaxConnections
		isMemoryShort := cfg.ProcessMemory > 0 && open >= cfg.AssuredConnections && membudget.LiveMemory() > cfg.ProcessMemory/2
		if isMemoryShort {
			limit = cfg.AssuredConnections
		}
		if open < limit {
			return nil
		}
		l.warning.Do(func() {
			cfg.Log.Warn("the connection limit is reached, so new clients replace idle connections or wait; "+
				"add a gateway, or raise the memory limit, the open file limit or --max-connections",
				"limit", limit, "open", open, "memory_is_short", isMemoryShort)
		})
		l.evict(limit)
		select {
		case <-l.released:
		case <-time.After(minIdle / 10):
		case <-l.closed:
			return net.ErrClosed
		}
	}
}

// evict closes some idle or unauthenticated connections, if there are any. If more than a sixteenth of the limit is
// unauthenticated, evict assumes a flood, and closes only such connections. Fewer are probably new clients that need time to send
// a signature, so they are closed only if no connection is idle.
func (l *listener) evict(limit int) {
	g, closed := l.server.guard, 0
	if g == nil || g.countUnauthenticated() <= limit/16 {
		closed = l.closeIdle(1 + limit/64) // several, so that few calls have to sort the connections
	}
	if g != nil && closed == 0 {
		g.evict(0)
	}
}

// closeIdle closes up to n connections, starting with the one that has been idle the longest.
func (l *listener) closeIdle(n int) (closed int) {
	type candidate struct {
		net.Conn
		timer *idleTimer
		idle  time.Duration
	}
	var all []candidate
	now := time.Now()
	l.mu.Lock()
	for q, c := range l.open {
		if idle := q.idle.elapsed(now); idle >= minIdle {
			all = append(all, candidate{c, &q.idle, idle})
		}
	}
	l.mu.Unlock()
	slices.SortFunc(all, func(a, b candidate) int { return cmp.Compare(b.idle, a.idle) })
	for _, c := range all[:min(n, len(all))] {
		if c.timer.elapsed(now) >= minIdle { // a request may have begun during the sort
			c.Close()
			closed++
		}
	}
	l.server.cfg.Metrics.Evicted.Add(float64(closed))
	return closed
}

// idleTimer measures how long a connection has had no running request.
type idleTimer struct {
	since atomic.Int64 // nanoseconds after processStart, or 0 during a request
	ended atomic.Int64 // the nanoseconds of the last idle period, until takeEnded
}

var processStart = time.Now()

func (t *idleTimer) start() { t.since.Store(int64(time.Since(processStart))) }

func (t *idleTimer) stop() {
	t.ended.Store(int64(t.elapsed(time.Now())))
	t.since.Store(0)
}

// takeEnded returns the length of the idle period that a request has ended. Further requests of HTTP/2 get 0.
func (t *idleTimer) takeEnded() time.Duration { return time.Duration(t.ended.Swap(0)) }

func (t *idleTimer) elapsed(now time.Time) time.Duration {
	since := t.since.Load()
	if since == 0 {
		return 0
	}
	return now.Sub(processStart) - time.Duration(since)
}

type boundedConn struct {
	net.Conn
	release func()
}

func (c *boundedConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}
