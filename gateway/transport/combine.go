package transport

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// combinedBytes is the size from which collected bytes are written at once, for each event that is on its way. A client
	// that stops reading thus holds memory only in proportion to its subscriptions.
	combinedBytes = 32 << 10
	// maxCombinedBytes bounds that size. One more TLS record still fits into a buffer of 128 KiB.
	maxCombinedBytes = 110 << 10
	// maxCombineDelay bounds the wait for an event that can't be written, because its HTTP/2 stream has a full window.
	maxCombineDelay = time.Millisecond
	closeTimeout    = 10 * time.Millisecond
)

// A combiningConn turns the events that are ready for a connection into few system calls. While an event is on its way through
// net/http and TLS, it collects all writes. The last event to finish writes them, so a lone event waits for nothing.
type combiningConn struct {
	net.Conn
	events atomic.Int32 // between beginEvent and endEvent

	mu      sync.Mutex // held during writes to Conn
	pending []byte     // from GetBuffer; nil if there are no bytes
	timer   *time.Timer
	err     error // of an earlier write, which its caller did not see
}

func (c *combiningConn) beginEvent() { c.events.Add(1) }

func (c *combiningConn) endEvent() error {
	if c.events.Add(-1) > 0 {
		return nil
	}
	return c.flush()
}

func (c *combiningConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	events := int(c.events.Load())
	isLast := events == 0
	isAlone := isLast && c.pending == nil
	if c.err != nil || len(p) >= combinedBytes || isAlone {
		if err := c.flushLocked(); err != nil {
			return 0, err
		}
		return c.Conn.Write(p)
	}
	c.collectLocked(p)
	if len(c.pending) >= min(events*combinedBytes, maxCombinedBytes) {
		if err := c.flushLocked(); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

func (c *combiningConn) collectLocked(p []byte) {
	if c.pending == nil {
		c.pending = GetBuffer(len(p))
		if c.timer == nil {
			c.timer = time.AfterFunc(maxCombineDelay, func() { _ = c.flush() })
		} else {
			c.timer.Reset(maxCombineDelay)
		}
	}
	if size := len(c.pending) + len(p); size > cap(c.pending) {
		c.pending = moveBuffer(c.pending, size)
	}
	c.pending = append(c.pending, p...)
}

// Close first writes the collected bytes, unless the client has stopped reading.
func (c *combiningConn) Close() error {
	if c.mu.TryLock() {
		if c.pending != nil {
			_ = c.SetWriteDeadline(time.Now().Add(closeTimeout))
			_ = c.flushLocked()
		}
		c.mu.Unlock()
	}
	return c.Conn.Close()
}

func (c *combiningConn) flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.flushLocked()
}

// flushLocked writes the collected bytes. An HTTP/2 connection may have no write deadline at that moment. But net/http sets
// one for its next write, at the latest when it resets the event's stream, and that deadline ends this write too.
func (c *combiningConn) flushLocked() error {
	if c.pending == nil {
		return c.err
	}
	c.timer.Stop()
	_, c.err = c.Conn.Write(c.pending)
	PutBuffer(c.pending)
	c.pending = nil
	if c.err != nil {
		c.Conn.Close() // net/http takes the bytes as sent
	}
	return c.err
}
