package transport

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/gateway/metrics"
)

// endless is a connection that always has bytes to read.
type endless struct {
	net.Conn
	from string
}

func (c endless) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: netip.MustParseAddr(c.from).AsSlice()}
}
func (endless) Read(b []byte) (int, error) { return len(b), nil }
func (endless) Close() error               { return nil }

func testGuard(t *testing.T) *guard {
	m, err := metrics.New(nil, nil)
	must(t, err)
	return newGuard(100, m)
}

func TestEvictionSparesOtherAddresses(t *testing.T) {
	const fit = maxUnproven / connCost
	for _, c := range []struct {
		name, attackers string
		goodAt          int // how many attackers connect before the good client
	}{
		{"one /64", "2001:db8::%x", 0},
		{"many addresses", "2001:db8:%x::1", 2*fit - 100},
	} {
		g := testGuard(t)
		var good *peer
		for i := range 2 * fit {
			if i == c.goodAt {
				good = g.add(endless{from: "192.0.2.1"})
				good.charge(streamCost, 0) // more than any attacker's connection
			}
			g.add(endless{from: fmt.Sprintf(c.attackers, i)})
		}
		g.evict(0)
		if good.pending.Err() != nil || len(g.unproven) > fit {
			t.Errorf("%s: %d connections remain; the good client: %v", c.name, len(g.unproven), good.pending.Err())
		}
	}
}

func TestOnlyUnprovenConnectionsWaitDuringAFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, buf := testGuard(t), make([]byte, turnWork)
		check := func(what string, p *peer, reads int, want bool) {
			began := time.Now()
			for range reads {
				_, _ = p.Read(buf)
			}
			if waited := time.Since(began) > 0; waited != want {
				t.Errorf("%s: waited is %v", what, waited)
			}
		}
		conn := endless{from: "192.0.2.1"}
		attacker, good := g.add(conn), g.add(conn)
		check("before the flood", attacker, wasteBurst/turnBytes, false)
		attacker.refuse()
		check("attacker", attacker, 100, true)
		check("small first request", good, 1, false)
		good.prove("key")
		check("proven", good, 100, false)
		time.Sleep(floodTime)
		check("after the flood", g.add(conn), 100, false)
	})
}

func TestMeter(t *testing.T) {
	for in, want := range map[string]int{
		"GET / HTTP/1.1\r\nA:\r\nB:\n":                                               3 * fieldCost,
		http2Preface + "\x10\x00\x00\x00\x00\x00\x00\x00\x01\n":                      frameCost + maxFrame,
		http2Preface + strings.Repeat("\x00\x00\x01\x01\x04\x00\x00\x00\x01\x83", 2): 2*(frameCost+streamCost+16) + 1,
	} {
		for cut := range len(in) {
			var m meter
			if got := m.cost([]byte(in[:cut]), false) + m.cost([]byte(in[cut:]), false); got != want {
				t.Errorf("%q cut at %d costs %d, want %d", in, cut, got, want)
			}
		}
	}
}

func TestTenantsShareTheMemoryForHeads(t *testing.T) {
	s := New(Config{
		Screen: func(*Request) string { return "" }, Memory: NewBudget(0), MaxConnections: 2,
		Metrics: testGuard(t).metrics, Log: slog.New(slog.DiscardHandler),
	})
	must(t, s.heads.For("greedy").Acquire(t.Context(), maxHeads/5*4))
	for key, want := range map[string]any{"greedy": http.ErrAbortHandler, "other": nil} {
		t.Run(key, func(t *testing.T) {
			defer func() {
				if got := recover(); got != want {
					t.Errorf("got %v, want %v", got, want)
				}
			}()
			p := s.guard.add(endless{from: "192.0.2.1"})
			p.prove(key)
			ctx := context.WithValue(t.Context(), peerKey{}, p)
			s.route(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/_shardstream/healthz", nil))
		})
	}
}
