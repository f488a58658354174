package transport

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/gateway/metrics"
	"shardstream/internal/membudget"
)

const maxUnauthenticated = 256 << 20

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
	return newGuard(100, maxUnauthenticated, m)
}

func TestEvictionSparesOtherAddresses(t *testing.T) {
	const fit = maxUnauthenticated / connCost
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
		if good.pending.Err() != nil || len(g.unauthenticated) > fit {
			t.Errorf("%s: %d connections remain; the good client: %v", c.name, len(g.unauthenticated), good.pending.Err())
		}
	}
}

// readTime returns how long p needs to read a large body.
func readTime(p *peer, length int) time.Duration {
	began, buf := time.Now(), make([]byte, turnWork)
	p.declare(int64(length))
	for range length / len(buf) {
		_, _ = p.Read(buf)
	}
	return time.Since(began)
}

func TestOnlyUnauthenticatedConnectionsWaitDuringAFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, known, unknown := testGuard(t), endless{from: "192.0.2.1"}, endless{from: "192.0.2.2"}
		check := func(what string, p *peer, length int, want bool) {
			if waited := readTime(p, length) > 0; waited != want {
				t.Errorf("%s: waited is %v", what, waited)
			}
		}
		for range 10 {
			p := g.add(known)
			check("signed bodies", p, workBurst/2, false)
			p.markAuthenticated("key")
		}
		check("a body that never ends", g.add(unknown), 2*workBurst, true)
		check("known address", g.add(known), 1<<20, false)
		good, began := g.add(unknown), time.Now()
		if _, _ = good.Read(make([]byte, SmallBody)); time.Since(began) > 0 {
			t.Error("a small first request waited")
		}
		good.markAuthenticated("key")
		check("proven", good, 2*workBurst, false)
	})
}

func TestSmallBodiesPassAFloodFromTheirAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, conn := testGuard(t), endless{from: "192.0.2.1"}
		readTime(g.add(conn), workBurst)
		alone := readTime(g.add(conn), 256<<10)
		var attackers sync.WaitGroup
		for range 100 {
			attackers.Go(func() { readTime(g.add(conn), 1<<20) })
		}
		synctest.Wait()
		if got := readTime(g.add(conn), 256<<10); got > 10*alone {
			t.Errorf("needed %v during the flood, and %v alone", got, alone)
		}
		g.evict(0)
		if attackers.Wait(); len(g.turns.lanes) > 0 {
			t.Error("a lane remains")
		}
	})
}

func TestSmallBodiesCannotStarveALargeBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, conn := testGuard(t), endless{from: "192.0.2.1"}
		readTime(g.add(conn), workBurst)
		var attackers sync.WaitGroup
		for range 4 {
			attackers.Go(func() {
				for range 500 {
					p := g.add(conn)
					readTime(p, turnWork)
					p.Close()
				}
			})
		}
		synctest.Wait()
		began, got := time.Now(), readTime(g.add(conn), 256<<10)
		if attackers.Wait(); got > time.Since(began)/2 {
			t.Errorf("needed %v during a flood of %v", got, time.Since(began))
		}
	})
}

func TestClosedConnectionsDelayNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, good := testGuard(t), endless{from: "192.0.2.1"}
		previous := g.add(good)
		readTime(previous, workBurst)
		alone := readTime(g.add(good), 256<<10)
		for i := range 2000 {
			p := g.add(endless{from: fmt.Sprint("198.51.100.", i%2)})
			p.charge(0, refusalWork)
			go p.awaitTurn()
			synctest.Wait()
			previous.Close()
			synctest.Wait()
			previous = p
		}
		previous.Close()
		synctest.Wait()
		if got := readTime(g.add(good), 256<<10); got > 2*alone {
			t.Errorf("needed %v after the flood, and %v before", got, alone)
		}
	})
}

func TestUnknownAddressesLeaveMemoryForKnownAddresses(t *testing.T) {
	s := New(Config{
		Screen: func(*Request) string { return "" }, Memory: membudget.New(4 << 20), MaxConnections: 2, Log: slog.New(slog.DiscardHandler),
	})
	grow := func(from string) bool {
		p := s.guard.add(endless{from: from})
		return s.growUnauthenticated(&Request{peer: p, From: addrPort(p.RemoteAddr())}, &body{})
	}
	s.guard.add(endless{from: "192.0.2.1"}).markAuthenticated("key")
	for i := range 200 {
		grow(fmt.Sprint("198.51.100.", i))
	}
	if !grow("192.0.2.1") {
		t.Error("the known address got no memory")
	}
}

func TestTinyReadsAndProbesCountAsWork(t *testing.T) {
	s := New(Config{Memory: membudget.New(0), Log: slog.New(slog.DiscardHandler)})
	for name, act := range map[string]func(*peer){
		"reads": func(p *peer) { _, _ = p.Read(make([]byte, 1)) },
		"probes": func(p *peer) {
			ctx := context.WithValue(t.Context(), peerKey{}, p)
			s.route(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/_shardstream/healthz", nil))
		},
	} {
		p := testGuard(t).add(endless{from: "192.0.2.1"})
		for range 100 {
			act(p)
		}
		if p.awaitTurn(); p.paid.Load() == 0 {
			t.Errorf("100 %s were free", name)
		}
	}
}

func TestPipelinedRefusalsCountAsWork(t *testing.T) {
	const requests = 80
	s := New(Config{
		Serve: func(*Request) Reply { return Reply{Status: http.StatusForbidden} }, AppendDate: func(b []byte) []byte { return b },
		Memory: membudget.New(0), MaxBody: 1, BodyRate: 1, BodyGrace: time.Hour, HeaderTimeout: time.Hour, Log: slog.New(slog.DiscardHandler),
	})
	client, server := net.Pipe()
	var sender sync.WaitGroup
	sender.Go(func() {
		_, _ = io.WriteString(client, strings.Repeat("POST / HTTP/1.1\r\nHost:a\r\nContent-Length:1\r\n\r\nx", requests))
		_, _ = io.Copy(io.Discard, client)
	})
	p := testGuard(t).add(server)
	_ = (&quickConn{Conn: p, peer: p, server: s}).serve() // ends after the requests, because IdleTimeout is 0
	p.Close()
	if sender.Wait(); p.paid.Load() < requests*refusalWork {
		t.Errorf("paid for %d of %d refusals", p.paid.Load()/refusalWork, requests)
	}
}

// TestSignedBodiesLeaveTheirAddressShare matters if many clients start at once while puts are slow.
func TestSignedBodiesLeaveTheirAddressShare(t *testing.T) {
	const size = 64 << 10
	s := New(Config{
		Screen: func(*Request) string { return "key" }, Memory: membudget.New(16 * size), MaxBody: size, BodyRate: 1,
		Log: slog.New(slog.DiscardHandler),
	})
	var bodies [12]*body
	for i := range bodies {
		c := &Request{server: s, Header: &quickHead{}}
		r := httpBody{strings.NewReader(strings.Repeat("x", size)), http.NewResponseController(httptest.NewRecorder())}
		must(t, s.receive(c, r, size))
		bodies[i] = &c.body
		if c.MarkAuthenticated("key"); c.Body == nil {
			t.Fatalf("body %d got no memory", i)
		}
	}
	for i := range bodies {
		s.releaseBody(bodies[i])
	}
	if s.cfg.Memory.InUse() > 0 || s.unauthenticated.InUse() != 0 {
		t.Errorf("memory remains reserved: %v", s.cfg.Memory.InUse())
	}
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
		Screen: func(*Request) string { return "" }, Memory: membudget.New(0), MaxConnections: 2,
		Metrics: testGuard(t).metrics, Log: slog.New(slog.DiscardHandler),
	})
	must(t, s.heads.For("greedy").Acquire(t.Context(), s.heads.Size/5*4))
	for key, want := range map[string]any{"greedy": http.ErrAbortHandler, "other": nil} {
		t.Run(key, func(t *testing.T) {
			defer func() {
				if got := recover(); got != want {
					t.Errorf("got %v, want %v", got, want)
				}
			}()
			p := s.guard.add(endless{from: "192.0.2.1"})
			p.markAuthenticated(key)
			ctx := context.WithValue(t.Context(), peerKey{}, p)
			s.route(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/_shardstream/healthz", nil))
		})
	}
}

// largePage answers each request with 256 KiB.
type largePage struct{ Site }

func (largePage) Respond(*Request) Reply { return Reply{Body: make([]byte, 256<<10)} }

func TestPublicFilesArePaidBeforeTheyAreSent(t *testing.T) {
	s := New(Config{Site: largePage{}, Memory: membudget.New(0), Log: slog.New(slog.DiscardHandler)})
	p := testGuard(t).add(endless{from: "192.0.2.1"})
	if reply := s.serve(&Request{peer: p, ForSite: true}); p.paid.Load() < int64(len(reply.Body)) {
		t.Errorf("paid for %d of %d bytes", p.paid.Load(), len(reply.Body))
	}
}
