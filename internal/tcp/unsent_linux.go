package tcp

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// LimitUnsent keeps the kernel from queueing megabytes for a receiver that is slow. That memory counts against a
// container's limit. The bytes in flight stay unlimited, so a fast receiver loses nothing.
func LimitUnsent(conn net.Conn) {
	const unsent = 16 << 10
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := socket.SyscallConn(); err == nil { // without the option, the connection only needs more memory
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unsent) })
	}
}
