// Package tcp closes connections that would only hold resources: those to a dead broker, and those
// of too many unknown clients. In the playground, it also cuts off and slows down connections.
package tcp

import (
	"context"
	"net"
	"time"
)

const (
	dialTimeout = 2 * time.Second

	// deadAfter is how long a connection survives if the other machine answers no packet. Without this
	// limit, a connection could stay silent long after a broken link works again, because the kernel
	// doubles the time between retransmissions.
	deadAfter = 3 * time.Second
)

// Dial connects to an address. The kernel closes the connection if the other machine does not
// answer. If only the other process is paused, the connection stays open, because that machine's
// kernel answers. Unlike gRPC's pings, this detection does not depend on the server's settings.
func Dial(ctx context.Context, address string) (net.Conn, error) {
	d := net.Dialer{
		Timeout:         dialTimeout,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: int(deadAfter / time.Second)},
		ControlContext:  limitUnacknowledged,
	}
	return d.DialContext(ctx, "tcp", address)
}
