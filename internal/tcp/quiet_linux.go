//go:build !portable && !race

package tcp

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// maxQuiet is the size in bytes of the largest quiet write, which is one that Go's scheduler does not see. A larger write takes
// so long that other goroutines should get the CPU.
const maxQuiet = 160 << 10

// WithRawSyscalls returns a connection that behaves like conn, but hides its system calls from Go's scheduler.
// That is safe because a socket never blocks. An ordinary system call wakes the runtime's monitor
// thread, which then polls every 20 µs, and costs more than a small message does.
func WithRawSyscalls(conn net.Conn) net.Conn {
	socket, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return conn
	}
	c := &quietConn{Conn: conn, raw: raw}
	c.in.try = func(fd uintptr) bool { return c.in.call(syscall.SYS_READ, fd) }
	c.out.try = func(fd uintptr) bool { return c.out.call(syscall.SYS_WRITE, fd) }
	return c
}

type quietConn struct {
	net.Conn
	raw     syscall.RawConn
	in, out transfer
}

// transfer has the arguments and results of one direction's system call, so that a call allocates nothing.
type transfer struct {
	mu    sync.Mutex // held for a whole Read or Write
	try   func(fd uintptr) (done bool)
	bytes []byte
	n     int
	errno syscall.Errno
}

// call makes the system call. It returns false if the socket is not ready.
func (t *transfer) call(trap, fd uintptr) bool {
	for {
		n, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&t.bytes[0])), uintptr(len(t.bytes)))
		if errno != syscall.EINTR {
			t.n, t.errno = int(n), errno
			return errno != syscall.EAGAIN
		}
	}
}

// move reads or writes some of p. whenReady is the RawConn's Read or Write, which calls t.try until the socket is ready. If the
// connection is closed or its deadline has passed, move returns 0 and no error. The caller then falls back to the wrapped
// connection, which returns the usual error for that case.
func (c *quietConn) move(t *transfer, op string, whenReady func(func(uintptr) bool) error, p []byte) (int, error) {
	t.bytes = p
	defer func() { t.bytes = nil }()
	switch {
	case len(p) == 0 || whenReady(t.try) != nil:
		return 0, nil
	case t.errno != 0:
		return 0, &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, t.errno)}
	case t.n == 0:
		return 0, io.EOF
	}
	return t.n, nil
}

func (c *quietConn) Read(p []byte) (int, error) {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	if n, err := c.move(&c.in, "read", c.raw.Read, p); n > 0 || err != nil {
		return n, err
	}
	return c.Conn.Read(p)
}

func (c *quietConn) Write(p []byte) (n int, err error) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	if len(p) <= maxQuiet {
		if n, err = c.move(&c.out, "write", c.raw.Write, p); n == len(p) || err != nil {
			return n, err
		}
	}
	rest, err := c.Conn.Write(p[n:])
	return n + rest, err
}
