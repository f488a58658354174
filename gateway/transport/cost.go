package transport

import (
	"bytes"
	"net/http"
)

// These are estimates in bytes of the memory that a client can make the server hold.
const (
	connCost    = 48 << 10              // a goroutine, buffers, and a small body
	requestCost = 32 << 10              // the same for a request in net/http
	byteCost    = 2                     // a received byte, because buffers grow by doubling
	fieldCost   = 128                   // an entry of a header map
	frameCost   = 1 << 10               // an HTTP/2 frame, which may queue an answer
	streamCost  = requestCost + maxHead // HPACK can expand a few bytes to a whole head
)

const (
	http2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

	// These are types of HTTP/2 frames.
	http2Headers      = 1
	http2Continuation = 9
)

// meter estimates the memory that net/http allocates for the bytes that it reads. A handler cannot
// count that memory, because incomplete and invalid requests never reach a handler.
//
// The meter takes a connection for HTTP/2 as long as its first bytes match http2Preface, and then follows the frames. For
// HTTP/1.1, it counts each line outside a body as a header field.
type meter struct {
	http1   bool
	preface int     // how many bytes of http2Preface have arrived
	header  [9]byte // header[:have] is the beginning of a frame
	have    int
	payload int // bytes until the next frame
	largest int // the size of net/http's frame buffer
}

// cost returns the cost of the connection's next bytes, without the bytes themselves. inBody means
// that the bytes belong to an HTTP/1.1 body.
func (m *meter) cost(b []byte, inBody bool) (cost int) {
	for len(b) > 0 {
		n := 1
		switch {
		case m.http1 && inBody:
			return 0
		case m.http1:
			return fieldCost * bytes.Count(b, []byte{'\n'})
		case m.preface < len(http2Preface):
			m.http1 = b[0] != http2Preface[m.preface]
			m.preface++
		case m.payload > 0:
			n = min(m.payload, len(b))
			m.payload -= n
		default:
			n = copy(m.header[m.have:], b)
			m.have += n
			if m.have == len(m.header) {
				cost += m.beginFrame()
			}
		}
		b = b[n:]
	}
	return cost
}

// beginFrame returns the cost of the frame whose header is complete. That header has three bytes of payload length, one of type,
// one of flags, and four of stream id (RFC 9113, section 4.1). net/http reuses its frame buffer, so only the growth of that
// buffer counts.
func (m *meter) beginFrame() int {
	m.have, m.payload = 0, int(m.header[0])<<16|int(m.header[1])<<8|int(m.header[2])
	size := min(m.payload, maxFrame) // net/http refuses a larger frame
	cost := frameCost + max(0, size-m.largest)
	m.largest = max(m.largest, size)
	switch m.header[3] {
	case http2Headers:
		cost += streamCost
		fallthrough
	case http2Continuation:
		cost += min(size, maxHead) * 16 // a few bytes can add a field
	}
	return cost
}

// headCost returns the cost of a request that has reached its handler.
func headCost(r *http.Request) int64 {
	n := requestCost + len(r.RequestURI) + len(r.Host) + fieldCost*len(r.Trailer)
	for name, values := range r.Header {
		for _, v := range values {
			n += fieldCost + len(name) + len(v)
		}
	}
	return int64(n)
}
