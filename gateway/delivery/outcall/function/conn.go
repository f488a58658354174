package function

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"shardstream/gateway/delivery/outcall"
	"shardstream/internal/tcp"
)

const handshakeTimeout = 10 * time.Second

// All functions share these transports, so reloading the functions' configuration leaks no connections. unpooled opens a new
// connection for each call.
var pooled, unpooled = newTransport(true), newTransport(false)

func newTransport(keepAlive bool) *http.Transport {
	t := outcall.NewTransport(dial, keepAlive)
	t.DialTLSContext = dialTLS
	return t
}

// An eventConn sends an event from the event's own memory, with few system calls.
type eventConn struct {
	net.Conn                      // the socket, or TLS above it
	socket    *tcp.BufferedSocket // nil without TLS
	isWriting atomic.Bool         // to socket
}

// dial returns a connection that notices a cut link within seconds. Otherwise the cut would pass for a function's timeout (E5).
func dial(ctx context.Context, _, address string) (net.Conn, error) {
	socket, err := tcp.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return &eventConn{Conn: socket}, nil
}

// dialTLS is like dial, with TLS.
func dialTLS(ctx context.Context, _, address string) (net.Conn, error) {
	conn, err := tcp.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(address) // Dial has accepted the address
	socket := &tcp.BufferedSocket{Conn: conn}
	client := tls.Client(socket, &tls.Config{ServerName: host})
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	if err := client.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return &eventConn{Conn: client, socket: socket}, nil
}

func (c *eventConn) Write(p []byte) (int, error) {
	if c.socket == nil {
		return c.Conn.Write(p)
	}
	c.isWriting.Store(true)
	defer c.isWriting.Store(false)
	return c.socket.WriteThrough(c.Conn, p)
}

// Close closes the connection, and interrupts a running Write. During a Write, it closes the socket below TLS. TLS does not know
// that the buffered socket is still sending its records, so its own Close would wait to send the closing alert.
func (c *eventConn) Close() error {
	if c.isWriting.Load() {
		return c.socket.Close()
	}
	return c.Conn.Close()
}

// ReadFrom sends the rest of a request's body. The body is a bytes.Reader, whose WriteTo needs no copy. net/http hides that
// method by wrapping the body in a LimitedReader. Removing the wrapper is safe, because its limit is the body's length.
func (c *eventConn) ReadFrom(body io.Reader) (int64, error) {
	if limited, ok := body.(*io.LimitedReader); ok {
		body = limited.R
	}
	return io.Copy(struct{ io.Writer }{c}, body) // the struct keeps io.Copy from calling this method again
}
