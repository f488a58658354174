// Package admin makes an operator's calls to brokers, and explains why one failed. Its subpackages
// inspect a running cluster.
package admin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"shardstream/internal/dns"
	"shardstream/internal/mtls"
	"shardstream/internal/rpc"
)

const (
	connectTimeout = 3 * time.Second // the kernel answers, however busy the broker is
	// greetTimeout bounds the wait for the first bytes on a connection. A gRPC server sends them
	// unasked, unless it hangs or is paused.
	greetTimeout = 3 * time.Second
)

// MaxSilence is how long a broker may take to begin or continue its response. With 100,000 shards, a busy broker needs more
// than 5 s to prepare a response. Tests shorten MaxSilence.
var MaxSilence = 15 * time.Second

// Dial returns a client for whichever broker has a gRPC address. The client connects on its first call.
// silence is how long the broker may send nothing before the connection breaks. A broker whose call hangs still sends pings,
// so a call also fails if its response stalls for that long, unless its context has a deadline.
func Dial(tls *mtls.Identity, address string, silence time.Duration) (*grpc.ClientConn, error) {
	return DialTarget(tls, rpc.Target{Node: rpc.AnyNode, Address: address}, silence)
}

// DialForRecords is like DialTarget, with buffers and windows for large messages. Their calls should have no deadline,
// because a slow link can take any time.
func DialForRecords(tls *mtls.Identity, to rpc.Target, silence time.Duration) (*grpc.ClientConn, error) {
	// The flow-control windows are fixed, because gRPC's automatic windows begin at 64 KiB, and measure the connection with a
	// ping for each small response.
	//
	// connWindow is small for the sake of slow links. The caller acknowledges each quarter of it, and sends little else. If a
	// quarter takes long to arrive, the broker sends a keepalive ping, which queues behind the records on the link. The broker
	// closes the connection unless it gets the reply in time.
	const streamWindow, connWindow = 4 << 20, 2 << 20
	return DialTarget(tls, to, silence, rpc.DialOptions(grpc.WithInitialWindowSize(streamWindow), grpc.WithInitialConnWindowSize(connWindow))...)
}

// DialTarget is like Dial, but brokers other than the target refuse the calls.
func DialTarget(tls *mtls.Identity, to rpc.Target, silence time.Duration, more ...grpc.DialOption) (*grpc.ClientConn, error) {
	return dialWith(func(ctx context.Context, address string) (net.Conn, error) {
		return dns.Dialer(connectTimeout)(ctx, "tcp", address)
	}, tls, to, silence, more...)
}

func dialWith(connect mtls.DialFunc, tls *mtls.Identity, to rpc.Target, silence time.Duration, more ...grpc.DialOption) (*grpc.ClientConn, error) {
	deadline := &defaultDeadline{timeout: silence}
	dial := tls.Dialer(func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := connect(ctx, address)
		return &noSilenceConn{conn, min(greetTimeout, silence), silence, &deadline.moved}, err
	})
	options := []grpc.DialOption{
		grpc.WithContextDialer(dial), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64 << 20)),
		grpc.WithUnaryInterceptor(deadline.unary), grpc.WithStreamInterceptor(deadline.stream),
	}
	return rpc.NewClient(to, append(options, more...)...)
}

// noSilenceConn is a connection whose reads fail if the broker sends nothing for too long. It also counts the transferred bytes
// for the connection's defaultDeadline.
type noSilenceConn struct {
	net.Conn
	limit, later time.Duration // timeouts of the next read, and of the reads after it
	moved        *atomic.Int64 // bytes
}

func (c *noSilenceConn) Read(p []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(c.limit)); err != nil {
		return 0, err
	}
	n, err := c.Conn.Read(p)
	c.moved.Add(int64(n))
	c.limit = c.later
	return n, err
}

// Write counts a large request as progress, because a broker sends nothing while it receives one. Small writes, such as replies
// to pings, do not count.
func (c *noSilenceConn) Write(p []byte) (int, error) {
	const largeWrite = 4 << 10
	n, err := c.Conn.Write(p)
	if err != nil || n < largeWrite {
		return n, err
	}
	c.moved.Add(int64(n))
	return n, c.SetReadDeadline(time.Now().Add(c.later))
}

// OneLine joins errors into one whose text is a single line.
func OneLine(errs ...error) error { return oneLine{errors.Join(errs...)} }

type oneLine struct{ error }

func (e oneLine) Error() string { return strings.ReplaceAll(e.error.Error(), "\n", "; ") }

func (e oneLine) Unwrap() error { return e.error }

// BrokerError turns the error of a call to a broker into a message for users.
func BrokerError(address string, err error) error {
	return fmt.Errorf("broker %s: %s", address, ReasonOf(err))
}

// Denied reports whether a broker has refused a call because of the caller's certificate.
func Denied(err error) bool { return status.Code(err) == codes.PermissionDenied }

// ReasonOf returns the useful part of a gRPC error. It replaces the usual connection errors with their likely cause, but keeps
// the text of a failed TLS handshake. From other errors, it removes gRPC's prefixes and quoting.
func ReasonOf(err error) string {
	s, ok := status.FromError(err)
	if !ok {
		return err.Error()
	}
	text := s.Message()
	if s.Code() == codes.DeadlineExceeded || strings.Contains(text, "i/o timeout") {
		return "no response in time"
	}
	has := func(marks ...string) bool {
		return slices.ContainsFunc(marks, func(mark string) bool { return strings.Contains(text, mark) })
	}
	switch {
	case mtls.MentionsHandshake(text):
	case has("remote error: tls"):
		return "it refuses the certificate of --certs; its log has the reason"
	case has("preface: EOF", "connection reset", "broken pipe"):
		return "it closed the connection: if the cluster uses TLS, name an operator's certificate with --certs; otherwise its network link is bad, or this is not a broker's gRPC port (by default 7070)"
	case has("server preface", "malformed HTTP", "unexpected HTTP status"):
		return "another service responds there, not a broker's gRPC port (--grpc-listen, by default 7070)"
	}
	for _, mark := range []string{"transport: ", "rror while dialing: "} {
		if _, rest, found := strings.Cut(text, mark); found {
			text = rest
		}
	}
	return strings.ReplaceAll(strings.Trim(text, `"`), `\"`, `"`)
}
