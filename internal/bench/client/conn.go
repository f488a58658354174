package client

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httputil"
	"strconv"
	"time"

	"shardstream/internal/dns"
)

// Timeout bounds the time from the first byte of a request to the last byte of its answer.
const Timeout = 30 * time.Second

// Conn is one connection to a target. It dials when it is first used, and again
// after an error. Only one goroutine may use it.
type Conn struct {
	target *Target
	net    net.Conn
	in     *bufio.Reader
	body   bytes.Buffer // of the last response; it grows to fit the largest one
}

// NewConn returns a connection that is not open yet.
func (t *Target) NewConn() *Conn { return &Conn{target: t, in: bufio.NewReaderSize(nil, 64<<10)} }

func (c *Conn) Close() {
	if c.net != nil {
		_ = c.net.Close()
		c.net = nil
	}
}

// Do sends the request and returns the answer's status and body. The body is valid
// until the next call. After an error, the server may or may not have executed the request.
func (c *Conn) Do(ctx context.Context, r *Request) (status int, body []byte, err error) {
	if c.net == nil {
		if err := c.dial(ctx); err != nil {
			return 0, nil, err
		}
	}
	status, body, keep, err := c.roundTrip(ctx, r)
	if err != nil || !keep {
		c.Close()
	}
	return status, body, err
}

func (c *Conn) dial(ctx context.Context) error {
	n, err := dns.Dialer(5*time.Second)(ctx, "tcp", c.target.address)
	if err != nil {
		return err
	}
	if c.target.tls != nil {
		s := tls.Client(n, c.target.tls)
		if err := s.HandshakeContext(ctx); err != nil {
			_ = n.Close()
			return err
		}
		n = s
	}
	c.net = n
	c.in.Reset(n)
	return nil
}

func (c *Conn) roundTrip(ctx context.Context, r *Request) (status int, body []byte, keep bool, err error) {
	_ = c.net.SetDeadline(time.Now().Add(Timeout)) // if this fails, the write fails too
	if c.target.credentials == nil {
		_, err = c.net.Write(r.wire)
	} else {
		var header []byte
		if header, err = c.target.signedHeader(ctx, r.op, r.Body()); err != nil {
			return 0, nil, false, err
		}
		err = WriteRequest(c.net, header, r.Body())
	}
	if err != nil {
		return 0, nil, false, err
	}
	h, err := c.readHeader()
	if err != nil {
		return 0, nil, false, unexpected(err)
	}
	body, err = c.readBody(h)
	return h.status, body, h.keep, unexpected(err)
}

// WriteRequest writes a header and a body, and may append to header. A small request goes in one write, because
// TLS would send the two parts as two packets.
func WriteRequest(conn net.Conn, header, body []byte) error {
	const smallBody = 8 << 10
	buffers := net.Buffers{header, body}
	if _, isTLS := conn.(*tls.Conn); isTLS && len(body) <= smallBody {
		buffers = net.Buffers{append(header, body...)}
	}
	_, err := buffers.WriteTo(conn)
	return err
}

// unexpected turns the normal end of the connection into an error, because the answer is
// not complete.
func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

func (c *Conn) readBody(h header) ([]byte, error) {
	c.body.Reset()
	if h.chunked {
		if _, err := c.body.ReadFrom(httputil.NewChunkedReader(c.in)); err != nil {
			return nil, err
		}
		_, err := c.in.ReadSlice('\n') // the empty trailer
		return c.body.Bytes(), err
	}
	if h.length < 0 || h.length > 64<<20 {
		return nil, fmt.Errorf("response of length %d", h.length)
	}
	c.body.Grow(h.length)
	body := c.body.AvailableBuffer()[:h.length]
	_, err := io.ReadFull(c.in, body)
	return body, err
}

type header struct {
	status  int
	length  int // of the body in bytes; -1 if the header does not say
	chunked bool
	keep    bool // the server keeps the connection open
}

// readHeader allocates nothing, unlike http.ReadResponse.
func (c *Conn) readHeader() (header, error) {
	line, err := c.in.ReadSlice('\n')
	if err != nil {
		return header{}, err
	}
	if len(line) < 12 || !bytes.HasPrefix(line, []byte("HTTP/1.")) {
		return header{}, fmt.Errorf("no HTTP/1 response: %.40q", line)
	}
	status, err := strconv.Atoi(string(line[9:12]))
	if err != nil {
		return header{}, fmt.Errorf("no HTTP/1 response: %.40q", line)
	}
	h := header{status: status, length: -1, keep: line[7] == '1'}
	for {
		if line, err = c.in.ReadSlice('\n'); err != nil || len(bytes.TrimSpace(line)) == 0 {
			return h, err
		}
		name, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimSpace(value)
		switch {
		case bytes.EqualFold(name, []byte("Content-Length")):
			if h.length, err = strconv.Atoi(string(value)); err != nil {
				return header{}, fmt.Errorf("content length %q", value)
			}
		case bytes.EqualFold(name, []byte("Transfer-Encoding")):
			h.chunked = bytes.EqualFold(value, []byte("chunked"))
		case bytes.EqualFold(name, []byte("Connection")):
			h.keep = bytes.EqualFold(value, []byte("keep-alive"))
		}
	}
}
