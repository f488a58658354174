package transport

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A connection collects at most combinedBytes for each event that is being written, and then flushes. A client that stops
	// reading thus holds memory only in proportion to its subscriptions.
	combinedBytes = 32 << 10
	// maxCombinedBytes bounds the total for all events. It leaves room for one more TLS record in a pooled buffer of 128 KiB.
	maxCombinedBytes = 110 << 10
	// maxCombineDelay bounds the wait for an event that can't be written, because its HTTP/2 stream has a full window.
	maxCombineDelay = time.Millisecond
	// closeTimeout is how long Close tries to write the collected bytes.
	closeTimeout = 10 * time.Millisecond
)

// A combiningConn saves system calls when many subscriptions share one HTTP/2 connection. It lies below TLS. An EventWriter calls
// beginEvent before it passes an event to net/http, and endEvent afterwards. While any event is between those calls, the
// connection collects all writes in a buffer. The last event to end flushes the buffer, so a lone event waits for nothing.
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
	// Write directly if p is large, or if there is nothing to combine it with. After a failure, flushLocked returns the error.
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
		c.Conn.Close() // net/http believes that the bytes were sent, so the connection can't continue
	}
	return c.err
}
