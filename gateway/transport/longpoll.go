package transport

import (
	"context"
	"time"
)

// BeginLongPoll prepares a request for a long wait. It releases c.Body and c.Out, and returns a
// context that ends when the client disconnects. The caller must call end before it answers.
func (c *Request) BeginLongPoll() (client context.Context, end func()) {
	c.server.releaseBody(&c.body)
	c.Body = nil
	c.freeAnswer()
	if c.quick == nil {
		return c.Client, func() {}
	}
	return c.quick.watch(c.Client)
}

// watch returns a context that ends when the client disconnects. Only a read notices that, so a goroutine reads ahead into the
// connection's buffer until stop is called. It notices nothing after pipelined requests have filled the buffer.
func (q *quickConn) watch(parent context.Context) (client context.Context, stop func()) {
	client, cancel := context.WithCancel(parent)
	_ = q.Conn.SetReadDeadline(time.Time{})
	q.readBy = time.Time{}
	if q.to == len(q.buf) { // the request's head still points into this buffer, so make room in a new one
		unread := q.buf[q.from:]
		q.buf = make([]byte, quickBuffer)
		q.from, q.to = 0, copy(q.buf, unread)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for q.to < len(q.buf) {
			n, err := q.Conn.Read(q.buf[q.to:])
			q.to += n
			if err != nil {
				cancel()
				return
			}
		}
	}()
	return client, func() {
		_ = q.Conn.SetReadDeadline(time.Unix(1, 0)) // interrupts the goroutine; each later read sets its own deadline
		<-done
		cancel()
	}
}
