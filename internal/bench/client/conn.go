package client

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"time"

	"shardstream/internal/dns"
)

// Timeout bounds the time from the first byte of a request to the last byte of its answer.
const Timeout = 30 * time.Second

const maxResponse = 64 << 20 // bytes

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
	response, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return 0, nil, false, err
	}
	c.body.Reset()
	_, err = c.body.ReadFrom(http.MaxBytesReader(nil, response.Body, maxResponse))
	return response.StatusCode, c.body.Bytes(), !response.Close, err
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
