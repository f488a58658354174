package tcp

import (
	"context"
	"syscall"

	"golang.org/x/sys/unix"
)

// limitUnacknowledged makes the kernel close a connection if sent bytes stay
// unacknowledged for deadAfter. Keepalive does not cover such a connection, and
// retransmission alone gives up only after about 15 minutes.
func limitUnacknowledged(_ context.Context, _, _ string, c syscall.RawConn) error {
	var err error
	if e := c.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(deadAfter.Milliseconds()))
	}); e != nil {
		return e
	}
	return err
}
