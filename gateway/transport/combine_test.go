package transport

import (
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// recordingSocket notes its writes, or fails them.
type recordingSocket struct {
	net.Conn
	writes []string
	err    error
	closed bool
}

func (s *recordingSocket) Write(p []byte) (int, error) {
	s.writes = append(s.writes, string(p))
	return len(p), s.err
}

func (s *recordingSocket) SetWriteDeadline(time.Time) error { return nil }

func (s *recordingSocket) Close() error {
	s.closed = true
	return nil
}

func TestEventsShareWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		socket := new(recordingSocket)
		c := &combiningConn{Conn: socket}
		write := func(text string) {
			_, err := c.Write([]byte(text))
			must(t, err)
		}
		expect := func(when string, want ...string) {
			t.Helper()
			c.mu.Lock()
			defer c.mu.Unlock()
			if !slices.Equal(socket.writes, want) {
				t.Errorf("%s: the socket got %.20q, want %.20q", when, socket.writes, want)
			}
			socket.writes = nil
		}
		write("response")
		expect("without events", "response")

		c.beginEvent()
		c.beginEvent()
		write("a")
		must(t, c.endEvent())
		write("b")
		expect("while an event is on its way")
		must(t, c.endEvent())
		expect("after the last event", "ab")

		c.beginEvent() // its stream has a full window
		large, half := strings.Repeat("l", combinedBytes), strings.Repeat("h", combinedBytes/2)
		for _, text := range []string{"c", large, half, half, "d"} {
			write(text)
		}
		expect("with many bytes", "c", large, half+half)
		time.Sleep(maxCombineDelay)
		synctest.Wait()
		expect("beside a stalled event", "d")

		for range 100 {
			c.beginEvent()
		}
		for range 7 {
			write(half)
		}
		expect("with many events", strings.Repeat(half, 7))
		write("last")
		must(t, c.Close())
		expect("at the end", "last")
	})
}

func TestFailedCombinedWriteEndsTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		socket := &recordingSocket{err: errors.New("broken")}
		c := &combiningConn{Conn: socket}
		c.beginEvent()
		_, err := c.Write([]byte("a"))
		must(t, err)
		if c.endEvent() == nil || !socket.closed {
			t.Error("the lost bytes went unnoticed")
		}
		if _, err := c.Write([]byte("b")); err == nil || len(socket.writes) != 1 {
			t.Errorf("a write after the lost bytes returned %v, and the socket got %q", err, socket.writes)
		}
	})
}
