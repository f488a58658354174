package transport

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"shardstream/gateway/metrics"
	"shardstream/internal/membudget"
)

// TestClientLearnsThatItsBodyIsTooLarge uses a client that reads only after it has sent everything,
// as Python's does.
func TestClientLearnsThatItsBodyIsTooLarge(t *testing.T) {
	const limit = 8 << 20 // the bodies must not fit into the sockets' buffers
	m, err := metrics.New(nil, nil)
	must(t, err)
	s := New(Config{
		MaxBody: limit, Memory: membudget.New(64 << 20), BodyGrace: time.Hour, BodyRate: 1, Log: slog.New(slog.DiscardHandler), Metrics: m,
		AppendDate: func(b []byte) []byte { return b },
	})
	server := httptest.NewServer(s.Handler())
	defer server.Close()
	for _, c := range []struct {
		head string
		sent int
		tail string
	}{
		{fmt.Sprintf("Content-Length: %d\r\n\r\n", 3*limit), 3 * limit, ""},
		{fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n", 3*limit), 3 * limit, "\r\n0\r\n\r\n"},
		// These clients get the answer without sending their bodies.
		{fmt.Sprintf("Content-Length: %d\r\nExpect: 100-continue\r\n\r\n", 3*limit), 0, ""},
		{fmt.Sprintf("Content-Length: %d\r\n\r\n", maxDiscarded*limit+1), 0, ""},
	} {
		conn, err := net.Dial("tcp", server.Listener.Addr().String())
		must(t, err)
		defer conn.Close()
		request := net.Buffers{[]byte("POST / HTTP/1.1\r\nHost: x\r\n" + c.head), make([]byte, c.sent), []byte(c.tail)}
		if _, err := io.Copy(conn, &request); err != nil {
			t.Fatalf("%q: %v", c.head, err)
		}
		if answer, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || answer.StatusCode != http.StatusRequestEntityTooLarge {
			t.Errorf("%q: %v, %v", c.head, answer, err)
		}
	}
}

// An unauthenticated connection's turn depends on the size of its body, so that smaller bodies go first.
func TestTooLargeBodyTakesItsTurnBySize(t *testing.T) {
	const limit = 1 << 20
	m, err := metrics.New(nil, nil)
	must(t, err)
	s := New(Config{
		MaxBody: limit, Memory: membudget.New(64 << 20), BodyGrace: time.Hour, BodyRate: 1, Log: slog.New(slog.DiscardHandler), Metrics: m,
		AppendDate: func(b []byte) []byte { return b },
	})
	conn, _ := net.Pipe()
	p := newGuard(1, maxUnauthenticated, m).add(conn)
	defer p.Close()
	s.serveRequest(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(make([]byte, 2*limit))), p, false)
	if rank := p.declared.Load(); rank < 2*limit {
		t.Errorf("a body of %d bytes has the rank of one of %d", 2*limit, rank)
	}
}
