package brokers

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"shardstream/internal/mtls"
)

// An activity records when the sockets of a gRPC connection last received bytes. gRPC itself reports only whole messages,
// and on a full link one message can take longer than any timeout.
type activity struct {
	created  time.Time
	received atomic.Int64 // nanoseconds after created, so that the time is monotonic
}

func newActivity() *activity { return &activity{created: time.Now()} }

// LastReceived returns when bytes last arrived, or when the activity was created if none have. Package tails calls it through
// an interface, to tell a slow connection from a dead one.
func (a *activity) LastReceived() time.Time {
	return a.created.Add(time.Duration(a.received.Load()))
}

// watch returns a dialer whose sockets report to a.
func (a *activity) watch(dial mtls.DialFunc) mtls.DialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return activeConn{conn, a}, nil
	}
}

type activeConn struct {
	net.Conn
	activity *activity
}

func (c activeConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.activity.received.Store(int64(time.Since(c.activity.created)))
	}
	return n, err
}
