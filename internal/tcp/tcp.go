// Package tcp keeps the cost of connections low. It closes those to a dead broker and those of too many
// unknown clients, and makes small reads and writes cheap. In the playground, it also cuts off and slows
// down connections.
package tcp

import (
	"context"
	"net"
	"time"

	"shardstream/internal/dns"
)

const (
	dialTimeout = 2 * time.Second

	// deadAfter is how long a connection survives if the other machine answers no packet. Without this
	// limit, a connection could stay silent long after a broken link works again, because the kernel
	// doubles the time between retransmissions.
	deadAfter = 3 * time.Second
)

// Dial returns a connection to an address (see WithRawSyscalls). The kernel closes it if the other machine does not
// answer. If only the other process is paused, the connection stays open, because that machine's
// kernel answers. Unlike gRPC's pings, this detection does not depend on the server's settings.
func Dial(ctx context.Context, address string) (net.Conn, error) {
	d := net.Dialer{
		Timeout:         dialTimeout,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: int(deadAfter / time.Second)},
		ControlContext:  limitUnacknowledged,
	}
	conn, err := dns.System.Wrap(d.DialContext)(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return WithRawSyscalls(conn), nil
}
