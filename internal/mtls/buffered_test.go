package mtls_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"shardstream/internal/mtls"
	"shardstream/test/harness/certs"
)

type countingConn struct {
	net.Conn
	writes  int
	failure error
}

func (c *countingConn) Write(p []byte) (int, error) {
	c.writes++
	if c.failure != nil {
		return 0, c.failure
	}
	return c.Conn.Write(p)
}

// dialCounting returns a connection, its socket, and a channel for all that the server reads from it within a minute.
func dialCounting(t *testing.T) (net.Conn, *countingConn, <-chan []byte) {
	id := certs.New(t).Identity(mtls.Broker, mtls.Require)
	l := bufconn.Listen(1 << 16)
	received := make(chan []byte, 1)
	go func() {
		conn, _ := id.Listener(l, mtls.Roles...).Accept()
		defer conn.Close()
		_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
		all, _ := io.ReadAll(conn)
		received <- all
	}()
	socket := new(countingConn)
	conn, err := id.Dialer(func(context.Context, string) (_ net.Conn, err error) {
		socket.Conn, err = l.Dial()
		return socket, err
	})(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn, socket, received
}

func TestRecordsOfAWriteShareSystemCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, socket, received := dialCounting(t)
		var sent []byte
		for _, c := range []struct{ size, writes int }{{100, 1}, {100 << 10, 1}, {100, 1}, {256 << 10, 2}, {3 << 20, 24}} {
			data := make([]byte, c.size)
			_, _ = rand.Read(data)
			sent = append(sent, data...)
			socket.writes = 0
			if n, err := conn.Write(data); n != c.size || err != nil || socket.writes > c.writes {
				t.Errorf("wrote %d of %d bytes in %d calls, want at most %d: %v", n, c.size, socket.writes, c.writes, err)
			}
		}
		if got := <-received; !bytes.Equal(got, sent) {
			t.Errorf("the %d received bytes differ from the %d sent", len(got), len(sent))
		}
	})
}

func TestNothingFollowsAFailedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, socket, received := dialCounting(t)
		socket.failure = os.ErrDeadlineExceeded
		if _, err := conn.Write(make([]byte, 100<<10)); !errors.Is(err, socket.failure) {
			t.Errorf("got %v, want the socket's error", err)
		}
		socket.failure = nil
		if _, err := conn.Write([]byte("more")); err == nil {
			t.Error("a write succeeds after lost bytes")
		}
		<-received
	})
}
