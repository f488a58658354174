package tcp

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// cutPoll is how often held traffic checks whether the cut has ended.
const cutPoll = 10 * time.Millisecond

// Shaper cuts off or slows down the connections of a process, without root. Only the playground's
// brokers have a Shaper. A nil Shaper wraps nothing.
//
// As on a real network, a connection survives a short cut and breaks after deadAfter. Unlike there,
// the kernel still accepts and closes connections, and held calls can overrun their deadlines.
type Shaper struct {
	cut   atomic.Bool
	delay atomic.Int64
}

// Set sets whether all traffic stops, and how long each write waits.
func (s *Shaper) Set(cut bool, delay time.Duration) {
	s.cut.Store(cut)
	s.delay.Store(int64(delay))
}

// IsCut reports whether the process is cut off. The caller must then drop its UDP packets.
func (s *Shaper) IsCut() bool { return s != nil && s.cut.Load() }

// hold waits for the end of a cut. It returns false after limit, or if done is closed first.
func (s *Shaper) hold(done <-chan struct{}, limit time.Duration) bool {
	for ; s.IsCut(); limit -= cutPoll {
		if limit <= 0 || !sleep(done, cutPoll) {
			return false
		}
	}
	return true
}

func sleep(done <-chan struct{}, d time.Duration) bool {
	select {
	case <-done:
		return false
	case <-time.After(d):
		return true
	}
}

// Dial is like the function Dial, but shapes the connection.
func (s *Shaper) Dial(ctx context.Context, address string) (net.Conn, error) {
	if !s.hold(ctx.Done(), dialTimeout) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ETIMEDOUT}
	}
	conn, err := Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return s.Conn(conn), nil
}

// Listener returns a listener that shapes the connections of l.
func (s *Shaper) Listener(l net.Listener) net.Listener {
	if s == nil {
		return l
	}
	return shapedListener{l, s}
}

type shapedListener struct {
	net.Listener
	shaper *Shaper
}

func (l shapedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.shaper.Conn(conn), nil
}

// Conn returns a connection that shapes the traffic of conn.
func (s *Shaper) Conn(conn net.Conn) net.Conn {
	if s == nil {
		return conn
	}
	return &shapedConn{Conn: conn, shaper: s, closed: make(chan struct{})}
}

type shapedConn struct {
	net.Conn
	shaper    *Shaper
	closed    chan struct{}
	closeOnce sync.Once
}

// Read checks for a cut after the read, because the read may have begun before the cut.
func (c *shapedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if broken := c.awaitNetwork("read"); broken != nil {
		return 0, broken
	}
	return n, err
}

func (c *shapedConn) Write(p []byte) (int, error) {
	if delay := c.shaper.delay.Load(); delay > 0 && !sleep(c.closed, time.Duration(delay)) {
		return 0, net.ErrClosed
	}
	if broken := c.awaitNetwork("write"); broken != nil {
		return 0, broken
	}
	return c.Conn.Write(p)
}

// awaitNetwork waits for the end of a cut, or closes the connection.
func (c *shapedConn) awaitNetwork(op string) error {
	if c.shaper.hold(c.closed, deadAfter) {
		return nil
	}
	_ = c.Close()
	return &net.OpError{Op: op, Net: "tcp", Addr: c.RemoteAddr(), Err: syscall.ETIMEDOUT}
}

func (c *shapedConn) Close() error {
	c.closeOnce.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
