package tcp

import (
	"cmp"
	"context"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// limitUnacknowledged makes the kernel close a connection if sent bytes stay
// unacknowledged for deadAfter. Keepalive does not cover such a connection, and
// retransmission alone gives up only after about 15 minutes.
func limitUnacknowledged(_ context.Context, _, _ string, c syscall.RawConn) error {
	return setOption(c, unix.TCP_USER_TIMEOUT, int(deadAfter.Milliseconds()))
}

// LimitUnsent keeps the kernel from queueing megabytes for a receiver that is slow. That memory counts against a
// container's limit. The bytes in flight stay unlimited, so a fast receiver loses nothing.
func LimitUnsent(conn net.Conn) {
	const unsent = 16 << 10
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = setOption(raw, unix.TCP_NOTSENT_LOWAT, unsent) // without the option, the connection only needs more memory
	}
}

func setOption(c syscall.RawConn, option, value int) error {
	var refused error
	err := c.Control(func(fd uintptr) { refused = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, option, value) })
	return cmp.Or(err, refused)
}
