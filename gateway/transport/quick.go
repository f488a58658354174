package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/stream"
)

// The quick path serves plain HTTP/1.1 requests, as SDKs send them, without
// net/http. net/http spends more on a request than storing a record costs: a
// second goroutine, a header map, and several deadlines and contexts.
// In one run, a PutRecord needed 42 instead of 71 µs of processor time. This
// command compares the two paths alone:
//
//	go test -run '^$' -bench QuickPath -benchmem ./gateway/transport
//
// The quick path runs inside net/http's first Read of a connection. At the
// first request that is not plain, it hands the connection and all unread bytes
// to net/http permanently. So net/http handles HTTP/2, other methods and paths,
// chunked bodies, health probes, and malformed requests.
//
// quickHead defines "plain". Plain requests are a strict subset of what
// net/http accepts, so both parsers read each of them in the same way.

// quickBuffer is the size in bytes of a connection's read buffer. The buffer holds a head and, if
// there is room, the body.
const quickBuffer = 4 << 10

// quickSet tracks the connections on the quick path, for shutdown.
type quickSet struct {
	mu       sync.Mutex // protects conns and stopping
	conns    map[*quickConn]struct{}
	stopping bool
	drained  chan struct{} // closed once stopping is set and conns is empty

	force atomic.Bool // if set, Close interrupts running requests
}

// quickConn is a connection that serves plain requests inside Read. Read
// returns bytes to net/http only from the first request that is not plain.
type quickConn struct {
	net.Conn
	socket   net.Conn       // below all wrappers
	combiner *combiningConn // below TLS
	server   *Server
	peer     *peer // nil without authentication

	// Only the reading goroutine uses these fields.
	given    bool   // net/http has taken over the connection
	err      error  // Read repeats this error, because net/http reads again after an error
	buf      []byte // nil once net/http has read the buffered bytes
	from, to int    // buf[from:to] is unread
	left     int    // unread bytes of the current body
	head     quickHead
	out      []byte    // the response's head, and its body if it is small
	served   bool      // the connection has served at least one request
	readBy   time.Time // the read deadline that readWithin may keep; zero if there is none
	writeBy  time.Time // the current write deadline
	meter    meter

	state atomic.Int32
	idle  idleTimer
}

// These are the states of a quickConn. Close defers closing a busy connection,
// unless quickSet.force is set.
const (
	quickIdle = iota
	quickBusy
	quickClosing // busy, and will close after the answer
	quickClosed
)

func newQuickSet() quickSet {
	return quickSet{conns: make(map[*quickConn]struct{}), drained: make(chan struct{})}
}

// add registers a connection. It returns false during shutdown.
func (s *quickSet) add(q *quickConn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		return false
	}
	s.conns[q] = struct{}{}
	return true
}

// remove unregisters a connection that has closed or that net/http has taken
// over.
func (s *quickSet) remove(q *quickConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, there := s.conns[q]; !there {
		return
	}
	delete(s.conns, q)
	if s.stopping && len(s.conns) == 0 {
		close(s.drained)
	}
}

// shutdown closes idle connections at once, and busy connections after their
// answers.
func (s *quickSet) shutdown() {
	s.mu.Lock()
	if !s.stopping {
		s.stopping = true
		if len(s.conns) == 0 {
			close(s.drained)
		}
	}
	all := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, q := range all {
		q.Close()
	}
}

// wait waits for running requests after shutdown. If ctx ends first, wait
// closes their connections.
func (s *quickSet) wait(ctx context.Context) error {
	select {
	case <-s.drained:
		return nil
	case <-ctx.Done():
	}
	s.force.Store(true)
	s.shutdown()
	return ctx.Err()
}

// Close closes the connection. If a request is running, the connection closes
// after the answer.
func (q *quickConn) Close() error {
	for {
		s, force := q.state.Load(), q.server.quick.force.Load()
		next := int32(quickClosed)
		switch {
		case s == quickClosed, s == quickClosing && !force:
			return nil
		case s == quickBusy && !force:
			next = quickClosing
		}
		if !q.state.CompareAndSwap(s, next) {
			continue
		}
		if next == quickClosing {
			return nil
		}
		q.server.quick.remove(q)
		return q.Conn.Close()
	}
}

// Read serves plain requests until other bytes arrive, and returns those bytes.
func (q *quickConn) Read(p []byte) (n int, err error) {
	if q.err != nil {
		return 0, q.err
	}
	if !q.given {
		if q.serve() != nil {
			// Report EOF. net/http would answer any other error with a 400, which
			// SDKs do not retry.
			q.err = io.EOF
			return 0, q.err
		}
		q.given = true
		q.server.quick.remove(q)
		q.out, q.head = nil, quickHead{}
		// Restart the header timeout. net/http set it when the connection was new.
		_ = q.Conn.SetReadDeadline(time.Now().Add(q.server.cfg.HeaderTimeout))
		_ = q.Conn.SetWriteDeadline(time.Time{})
	}
	if q.from < q.to {
		n = copy(p, q.buf[q.from:q.to])
		q.from += n
		if q.from == q.to {
			q.buf = nil
		}
	} else {
		n, err = q.Conn.Read(p)
	}
	if q.peer.isUnauthenticated() {
		q.peer.awaitTurn() // one TLS record can hold many frames
		cost := q.meter.cost(p[:n], q.peer.inBody.Load())
		if !q.peer.charge(cost, min(cost, requestCost)) {
			return 0, io.EOF // TLS may still have buffered thousands of frames
		}
	}
	return n, err
}

// SetReadDeadline ignores net/http's deadlines until net/http takes over the
// connection.
func (q *quickConn) SetReadDeadline(t time.Time) error {
	if !q.given {
		return nil
	}
	return q.Conn.SetReadDeadline(t)
}

// SetDeadline ignores net/http's deadlines until net/http takes over the
// connection.
func (q *quickConn) SetDeadline(t time.Time) error {
	if !q.given {
		return nil
	}
	return q.Conn.SetDeadline(t)
}

// serve serves plain requests. It returns nil if net/http must take over, and
// an error if the connection has ended.
func (q *quickConn) serve() error {
	q.peer.charge(0, 0) // evict here, because the accept loop must not wait for connections to close
	q.buf = make([]byte, quickBuffer)
	for {
		size, err := q.awaitHead()
		if err != nil || size == 0 {
			return err
		}
		if !q.head.parse(q.buf[q.from:q.from+size]) || q.head.length > q.server.cfg.MaxBody {
			return nil
		}
		q.from += size
		if err := q.serveOne(); err != nil {
			return err
		}
		q.served = true
		if q.peer.isUnauthenticated() {
			q.peer.awaitTurn() // one read can hold many requests
		}
	}
}

var (
	quickStart = []byte("POST / HTTP/1.1\r\n")
	quickEnd   = []byte("\r\n\r\n")
)

// awaitHead reads until the buffer has a whole head, and returns the head's
// size. It returns 0 if net/http must take over.
func (q *quickConn) awaitHead() (int, error) {
	if q.from == q.to {
		q.from, q.to = 0, 0
	} else if q.from > 0 {
		q.to = copy(q.buf, q.buf[q.from:q.to])
		q.from = 0
	}
	// begun means that the header timeout has been set for the head's first byte. skipped means that the line ends after the
	// previous request's body have been dealt with. The first request has none.
	begun, skipped := false, !q.served
	for {
		have := q.buf[q.from:q.to]
		if !skipped && len(have) > 0 {
			// Some clients send CRLF after a body. Like net/http, wait for four bytes
			// and skip the leading CR and LF among them.
			if n := lineEnds(have); n == 0 || len(have) >= 4 {
				q.from, skipped = q.from+n, true
				continue
			}
		} else if n := min(len(have), len(quickStart)); !bytes.Equal(have[:n], quickStart[:n]) {
			return 0, nil
		}
		if i := bytes.Index(have, quickEnd); i >= 0 {
			return i + len(quickEnd), nil
		}
		if q.to == len(q.buf) {
			return 0, nil
		}
		switch {
		case len(have) == 0 && q.served:
			q.readWithin(q.server.cfg.IdleTimeout)
		case !begun:
			// The header timeout starts with the connection, and again with the
			// head's first byte. Later bytes do not extend it.
			begun = len(have) > 0
			_ = q.Conn.SetReadDeadline(time.Now().Add(q.server.cfg.HeaderTimeout))
			q.readBy = time.Time{}
		}
		n, err := q.Conn.Read(q.buf[q.to:])
		q.to += n
		if n > 0 || err == nil {
			continue
		}
		if !skipped {
			q.from += lineEnds(q.buf[q.from:q.to])
		}
		if err == io.EOF && q.from < q.to {
			return 0, nil // let net/http answer the truncated head
		}
		return 0, err
	}
}

// lineEnds returns the number of leading CR and LF bytes in b, at most four.
func lineEnds(b []byte) (n int) {
	for n < min(len(b), 4) && (b[n] == '\r' || b[n] == '\n') {
		n++
	}
	return n
}

// readWithin sets the read deadline to d from now. To save work, it keeps a
// deadline that is at most d/4 earlier.
func (q *quickConn) readWithin(d time.Duration) {
	by := time.Now().Add(d)
	if early := by.Sub(q.readBy); early < 0 || early > d/4 {
		_ = q.Conn.SetReadDeadline(by)
		q.readBy = by
	}
}

// quickBody reads a body, first from the buffer and then from the connection.
// It never reads past the body's end.
type quickBody struct{ *quickConn }

func (b quickBody) Read(p []byte) (int, error) {
	q := b.quickConn
	p = p[:min(len(p), q.left)]
	n, err := 0, error(nil)
	if q.from < q.to {
		n = copy(p, q.buf[q.from:q.to])
		q.from += n
	} else {
		n, err = q.Conn.Read(p)
	}
	q.left -= n
	return n, err
}

func (b quickBody) SetReadDeadline(t time.Time) error {
	b.readBy = t
	return b.Conn.SetReadDeadline(t)
}

func (q *quickConn) serveOne() (err error) {
	if !q.state.CompareAndSwap(quickIdle, quickBusy) {
		return net.ErrClosed
	}
	q.idle.stop()
	defer func() {
		q.idle.start()
		// If Close was called during the request, end the connection now.
		if !q.state.CompareAndSwap(quickBusy, quickIdle) {
			q.state.CompareAndSwap(quickClosing, quickIdle)
			err = errors.Join(err, net.ErrClosed)
		}
	}()
	s, started := q.server, time.Now()
	id := newRequestID()
	c := &Request{server: s, peer: q.peer, quick: q, Client: context.Background(), Started: started, From: addrPort(q.RemoteAddr()), Header: &q.head, Method: http.MethodPost, Path: "/", ID: id}
	c.Pause = q.idle.takeEnded()
	defer s.releaseBody(&c.body)
	if q.head.length <= q.to-q.from {
		c.Body = q.buf[q.from : q.from+q.head.length]
		q.from += q.head.length
	} else {
		q.left = q.head.length
		if err := s.receive(c, quickBody{q}, int64(q.head.length)); err != nil {
			if !errors.Is(err, stream.Throttled) {
				s.cfg.Metrics.Observe("none", "BodyFailed", started)
				return err // the client is too slow or has disconnected, so send no answer
			}
			s.cfg.Metrics.Observe("none", kinesis.CodeServiceUnavailable, started)
			_ = q.answer(id, refusal(q.head.Get("Content-Type")), true)
			return err
		}
	}
	defer c.freeAnswer()
	reply := s.serve(c)
	if s.leaving.Load() {
		q.state.CompareAndSwap(quickBusy, quickClosing)
	}
	return q.answer(id, reply, false)
}

// smallAnswer is the size in bytes of the largest body that answer copies into the head's buffer.
const smallAnswer = 16 << 10

// answer writes a reply. If closing is set, it adds "Connection: close".
func (q *quickConn) answer(id [16]byte, a Reply, closing bool) error {
	closing = closing || q.state.Load() == quickClosing
	out := append(q.out[:0], "HTTP/1.1 "...)
	out = strconv.AppendInt(out, int64(a.Status), 10)
	out = append(out, ' ')
	out = append(out, http.StatusText(a.Status)...)
	out = append(out, "\r\nx-amzn-RequestId: "...)
	out = appendID(out, id)
	out = append(out, "\r\nx-amz-id-2: "...)
	out = appendExtendedID(out)
	if a.ContentType != "" {
		out = append(out, "\r\nContent-Type: "...)
		out = append(out, a.ContentType...)
	}
	for _, f := range a.Fields {
		out = append(out, "\r\n"+f.Name+": "+f.Value...)
	}
	out = append(out, "\r\nContent-Length: "...)
	out = strconv.AppendInt(out, int64(len(a.Body)), 10)
	out = append(out, "\r\nDate: "...)
	out = q.server.cfg.AppendDate(out)
	if closing {
		out = append(out, "\r\nConnection: close"...)
	}
	out = append(out, quickEnd...)

	// The write deadline grows with the answer's length. It includes some slack,
	// so that most answers need not move it.
	by := q.server.newPace().deadline(len(a.Body))
	if left := q.writeBy.Sub(by); left < 0 || left > q.server.cfg.BodyGrace {
		q.writeBy = by.Add(q.server.cfg.BodyGrace / 2)
		if err := q.Conn.SetWriteDeadline(q.writeBy); err != nil {
			return err
		}
	}
	var err error
	if len(a.Body) <= smallAnswer {
		out = append(out, a.Body...)
		_, err = q.Conn.Write(out)
	} else {
		_, err = (&net.Buffers{out, a.Body}).WriteTo(q.Conn)
	}
	q.out = out
	if err != nil {
		q.server.cfg.Log.Debug("cannot write the response to the client", "error", err)
	}
	return err
}

// quickHead is the head of a plain request. A request is plain if:
//   - It starts with "POST / HTTP/1.1", its lines end in CRLF, and no line is
//     folded.
//   - Field names have only letters, digits and '-', directly followed by the
//     colon. Values have only printable ASCII and tabs.
//   - It has a Host and a non-zero Content-Length, and repeats no field that
//     the gateway reads.
//   - It is not a SubscribeToShard, which needs net/http to notice a
//     disconnect.
//   - It has no Origin, and no other field about framing or the connection
//     except "Connection: keep-alive".
type quickHead struct {
	fields []quickField // point into the connection's buffer
	length int          // the Content-Length
}

type quickField struct{ name, value []byte }

var quickStreams = []byte(".SubscribeToShard")

const maxQuickFields = 64

// isForeign reports whether a header field, in lower case, sends a request to net/http.
func isForeign(name []byte) bool {
	switch string(name) {
	case "transfer-encoding", "te", "trailer", "upgrade", "expect", "http2-settings",
		"content-encoding", "proxy-connection", "keep-alive", "origin":
		return true
	}
	return false
}

// isSingle reports whether a plain request must not repeat a header field, given in lower case.
func isSingle(name []byte) bool {
	switch string(name) {
	case "host", "content-length", "connection", "content-type", "authorization",
		"x-amz-target", "x-amz-date", "x-amz-content-sha256", "x-amz-security-token",
		"amz-sdk-invocation-id", "amz-sdk-request":
		return true
	}
	return false
}

// trimBlanks is like bytes.Trim(b, " \t"), which builds a set of characters in each call.
func trimBlanks(b []byte) []byte {
	for len(b) > 0 && (b[0] == ' ' || b[0] == '\t') {
		b = b[1:]
	}
	for n := len(b) - 1; n >= 0 && (b[n] == ' ' || b[n] == '\t'); n-- {
		b = b[:n]
	}
	return b
}

// parse parses a head and reports whether it is plain. b must begin with
// quickStart and end with quickEnd.
func (h *quickHead) parse(b []byte) bool {
	h.fields, h.length = h.fields[:0], 0
	host := false
	b = b[len(quickStart) : len(b)-2]
	for len(b) > 0 {
		end := bytes.IndexByte(b, '\r')
		if end < 0 || end+1 >= len(b) || b[end+1] != '\n' || len(h.fields) == maxQuickFields {
			return false
		}
		line := b[:end]
		b = b[end+2:]
		colon := bytes.IndexByte(line, ':')
		if colon <= 0 {
			return false
		}
		var lower [32]byte
		name, value := line[:colon], trimBlanks(line[colon+1:])
		for i, c := range name {
			switch {
			case 'A' <= c && c <= 'Z':
				c += 'a' - 'A'
			case 'a' <= c && c <= 'z', '0' <= c && c <= '9', c == '-':
			default:
				return false
			}
			if i < len(lower) {
				lower[i] = c
			}
		}
		for _, c := range value {
			if (c < ' ' || c > '~') && c != '\t' {
				return false
			}
		}
		if len(name) <= len(lower) {
			known := lower[:len(name)]
			if isForeign(known) || (isSingle(known) && (len(value) == 0 || findField(h, name) != nil)) {
				return false
			}
			switch string(known) {
			case "host":
				host = isPlainHost(value)
			case "content-length":
				h.length = parseLength(value)
			case "x-amz-target":
				if bytes.HasSuffix(value, quickStreams) {
					return false
				}
			case "connection":
				if !bytes.EqualFold(value, []byte("keep-alive")) {
					return false
				}
			}
		}
		h.fields = append(h.fields, quickField{name, value})
	}
	return host && h.length > 0
}

// isPlainHost reports whether b has only the characters of a host name, an IP
// address and a port.
func isPlainHost(b []byte) bool {
	for _, c := range b {
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '-' && c != ':' && c != '[' && c != ']' {
			return false
		}
	}
	return len(b) > 0
}

// parseLength parses a Content-Length. It returns 0 unless b has 1 to 9 digits
// without a leading zero.
func parseLength(b []byte) int {
	n, err := strconv.Atoi(string(b))
	if err != nil || len(b) > 9 || b[0] < '1' { // Atoi accepts a sign
		return 0
	}
	return n
}

// findField returns the first value of a field, or nil if the field is missing.
func findField[T string | []byte](h *quickHead, name T) []byte {
	for i := range h.fields {
		if f := &h.fields[i]; len(f.name) == len(name) && equalFold(f.name, name) {
			return f.value
		}
	}
	return nil
}

func (h *quickHead) Get(name string) string { return string(findField(h, name)) }

// equalFold reports whether two ASCII names of the same length are equal,
// ignoring case.
func equalFold[T string | []byte](a []byte, b T) bool {
	for i := range a {
		x, y := a[i], b[i]
		if x != y && (x|0x20 != y|0x20 || x|0x20 < 'a' || x|0x20 > 'z') {
			return false
		}
	}
	return true
}

// Append implements sigv4.Fields.
func (h *quickHead) Append(dst, name []byte, i int) ([]byte, bool) {
	for n := range h.fields {
		f := &h.fields[n]
		if len(f.name) != len(name) || !equalFold(f.name, name) {
			continue
		}
		if i == 0 {
			return append(dst, f.value...), true
		}
		i--
	}
	return dst, false
}
