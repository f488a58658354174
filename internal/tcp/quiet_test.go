package tcp

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"
)

// quietPair returns a quiet connection, and its ordinary other end.
func quietPair(t *testing.T) (net.Conn, *net.TCPConn) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	// Small buffers at both ends make writes wait, and end in the middle.
	raw, _ := l.SyscallConn()
	_ = raw.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 8<<10) })
	near, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close() })
	far, err := l.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { far.Close() })
	if err := near.SetWriteBuffer(4 << 10); err != nil {
		t.Fatal(err)
	}
	return WithRawSyscalls(near), far
}

func TestQuietKeepsConcurrentWritesWhole(t *testing.T) {
	conn, far := quietPair(t)
	sizes := []int{1, 999, 30_000, 100_000}
	const writes = 5
	var running sync.WaitGroup
	defer running.Wait()
	defer conn.Close()
	for i, size := range sizes {
		running.Go(func() {
			for range writes {
				if n, err := conn.Write(bytes.Repeat([]byte{byte(i)}, size)); n != size || err != nil {
					t.Errorf("wrote %d of %d bytes: %v", n, size, err)
					far.Close()
					return
				}
			}
		})
	}
	reader := WithRawSyscalls(far)
	for range writes * len(sizes) {
		first := make([]byte, 1)
		if _, err := io.ReadFull(reader, first); err != nil {
			t.Fatal(err)
		}
		rest := make([]byte, sizes[first[0]]-1)
		if _, err := io.ReadFull(reader, rest); err != nil || bytes.Count(rest, first) != len(rest) {
			t.Fatalf("a write of %d bytes is mixed with another; error: %v", len(rest)+1, err)
		}
	}
}

// net/http and gRPC examine these errors.
func TestQuietReturnsTheErrorsOfASocket(t *testing.T) {
	expire := func(conn net.Conn, _ *net.TCPConn) { _ = conn.SetDeadline(time.Now().Add(time.Millisecond)) }
	closeNear := func(conn net.Conn, _ *net.TCPConn) { conn.Close() }
	closeFar := func(_ net.Conn, far *net.TCPConn) { far.Close() }
	reset := func(_ net.Conn, far *net.TCPConn) { _, _ = far.SetLinger(0), far.Close() }
	for _, c := range []struct {
		op    string
		cause func(net.Conn, *net.TCPConn)
		want  error
	}{
		{"read", expire, os.ErrDeadlineExceeded},
		{"write", expire, os.ErrDeadlineExceeded},
		{"read", closeNear, net.ErrClosed},
		{"write", closeNear, net.ErrClosed},
		{"read", closeFar, io.EOF},
		{"read", reset, syscall.ECONNRESET},
	} {
		conn, far := quietPair(t)
		call := map[string]func([]byte) (int, error){"read": conn.Read, "write": conn.Write}[c.op]
		if n, err := call(nil); n != 0 || err != nil {
			t.Errorf("an empty %s returns %d, %v", c.op, n, err)
		}
		c.cause(conn, far)
		var err error
		for err == nil {
			_, err = call(make([]byte, 1000))
		}
		if e, ok := err.(*net.OpError); err != c.want && (!ok || e.Op != c.op || !errors.Is(e, c.want) || c.want == io.EOF) {
			t.Errorf("%s returns %q, want %q", c.op, err, c.want)
		}
	}
}

func TestQuietAllocatesNothing(t *testing.T) {
	conn, far := quietPair(t)
	other, b := WithRawSyscalls(far), make([]byte, 1)
	if n := testing.AllocsPerRun(100, func() {
		_, _ = conn.Write(b)
		_, _ = other.Read(b)
	}); n > 0 {
		t.Errorf("%v allocations for a write and a read", n)
	}
}
