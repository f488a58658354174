package dns

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/internal/wait"
)

var (
	errServer   = &net.DNSError{Err: "server misbehaving"}
	errNotFound = &net.DNSError{Err: "no such host", IsNotFound: true}
)

type response struct {
	ips   string
	err   error
	delay time.Duration
}

// fixture is a resolver whose name server gives the same response for all names.
type fixture struct {
	*Resolver
	t        *testing.T
	response atomic.Value
	queries  atomic.Int64
}

func simulate(t *testing.T, first response, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t}
		f.response.Store(first)
		f.Resolver = NewResolver(func(ctx context.Context, _ string) ([]string, error) {
			f.queries.Add(1)
			r := f.response.Load().(response)
			if err := errors.Join(wait.For(ctx, r.delay), r.err); err != nil {
				return nil, err
			}
			return strings.Fields(r.ips), nil
		})
		test(t, f)
		time.Sleep(queryTimeout)
	})
}

// expect checks the result and the simulated duration of a lookup with a deadline of 2 s.
func (f *fixture) expect(want response) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), 2*time.Second)
	defer cancel()
	began := time.Now()
	ips, err := f.Lookup(ctx, "a.test")
	if took := time.Since(began); strings.Join(ips, " ") != want.ips || !errors.Is(err, want.err) || took != want.delay {
		f.t.Errorf("got %v, %v after %v, want %+v", ips, err, took, want)
	}
}

func TestQueryOutlivesDeadlines(t *testing.T) {
	simulate(t, response{ips: "10.0.0.1", delay: 5 * time.Second}, func(_ *testing.T, f *fixture) {
		f.expect(response{err: context.DeadlineExceeded, delay: 2 * time.Second})
		f.expect(response{err: context.DeadlineExceeded, delay: 2 * time.Second})
		f.expect(response{ips: "10.0.0.1", delay: time.Second})
		f.expect(response{ips: "10.0.0.1"})
	})
}

func TestMovedNameIsFollowed(t *testing.T) {
	simulate(t, response{ips: "10.0.0.1"}, func(_ *testing.T, f *fixture) {
		f.expect(response{ips: "10.0.0.1"})
		moved := response{ips: "10.0.0.2", delay: 200 * time.Millisecond}
		f.response.Store(moved)
		f.expect(moved)

		f.response.Store(response{ips: "10.0.0.3", delay: 5 * time.Second})
		f.expect(response{ips: "10.0.0.2", delay: 500 * time.Millisecond})
		f.expect(response{ips: "10.0.0.2"})
		time.Sleep(5 * time.Second)
		f.expect(response{ips: "10.0.0.3"})

		time.Sleep(2 * slowMemory)
		f.response.Store(moved)
		f.expect(moved)
	})
}

func TestLastResultSurvivesFailureButNotDeletion(t *testing.T) {
	simulate(t, response{ips: "10.0.0.1"}, func(t *testing.T, f *fixture) {
		var log strings.Builder
		f.SetLogger(slog.New(slog.NewTextHandler(&log, nil)))
		f.expect(response{ips: "10.0.0.1"})
		f.response.Store(response{err: errServer})
		f.expect(response{ips: "10.0.0.1"})
		if ips, err := f.LookupFresh(t.Context(), "a.test"); !errors.Is(err, errServer) {
			t.Errorf("LookupFresh returned %v, %v", ips, err)
		}
		if strings.Count(log.String(), "DNS lookup failed") != 1 {
			t.Errorf("want one warning, got:\n%s", &log)
		}
		for _, next := range []response{{err: errNotFound}, {err: errServer}, {ips: "10.0.0.2"}} {
			f.response.Store(next)
			f.expect(next)
		}
	})
}

func TestCallersShareQueries(t *testing.T) {
	simulate(t, response{ips: "10.0.0.1", delay: 5 * time.Second}, func(t *testing.T, f *fixture) {
		began := time.Now()
		var callers sync.WaitGroup
		for range 1000 {
			callers.Go(func() { f.Await(t.Context(), "a.test:1", "b.test:1", "10.0.0.9:1", "[fe80::1%eth0]:1", ":1", "") })
		}
		callers.Wait()
		if n, took := f.queries.Load(), time.Since(began); n != 2 || took != 5*time.Second {
			t.Errorf("%d queries in %v", n, took)
		}
	})
}

func TestNumberOfNamesIsBounded(t *testing.T) {
	simulate(t, response{ips: "10.0.0.1", delay: time.Millisecond}, func(t *testing.T, f *fixture) {
		for i := range maxNames + 100 {
			f.Await(t.Context(), fmt.Sprint("host", i, ":1"))
		}
		if len(f.names) != maxNames || f.names["host99"] != nil || f.names["host100"] == nil {
			t.Errorf("the resolver has %d names, want the newest %d", len(f.names), maxNames)
		}
	})
}

func TestDialTriesAllAddresses(t *testing.T) {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		switch address {
		case "10.0.0.1:1":
			return new(net.TCPConn), nil
		case "10.0.0.2:1":
			return nil, syscall.ECONNREFUSED
		}
		_ = wait.For(ctx, time.Second)
		return nil, syscall.ETIMEDOUT
	}
	for _, want := range []response{
		{ips: "10.0.0.2 10.0.0.1"},
		{ips: "10.0.0.3 10.0.0.1", delay: attemptDelay},
		{ips: "fd00::1 fd00::2 fd00::3 10.0.0.1", delay: attemptDelay},
		{ips: "10.0.0.2", err: syscall.ECONNREFUSED},
		{ips: "10.0.0.3 10.0.0.2", err: syscall.ETIMEDOUT, delay: time.Second}, // a refusal would mark the broker as dead
	} {
		simulate(t, response{ips: want.ips}, func(t *testing.T, f *fixture) {
			began := time.Now()
			_, err := f.Wrap(dial)(t.Context(), "tcp", "a.test:1")
			if took := time.Since(began); !errors.Is(err, want.err) || took != want.delay {
				t.Errorf("got %v after %v, want %+v", err, took, want)
			}
		})
	}
}

func TestDialClosesLateConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, late := net.Pipe()
		conn, err := race(t.Context(), []string{"first", "late"}, func(_ context.Context, ip string) (net.Conn, error) {
			time.Sleep(time.Second)
			return map[string]net.Conn{"first": first, "late": late}[ip], nil
		})
		if conn != first {
			t.Fatalf("got %v, %v", conn, err)
		}
		if _, err := first.Read(nil); err != io.EOF {
			t.Errorf("reading from the late connection's peer: %v", err)
		}
	})
}

func TestShortNameSurvivesFailureOfSearchDomain(t *testing.T) {
	var lenient, strict response
	from := func(r *response) lookupFunc {
		return func(context.Context, string) ([]string, error) {
			if r.err != nil {
				return nil, r.err
			}
			return []string{r.ips}, nil
		}
	}
	found, failed, missing := response{ips: "10.0.0.1"}, response{err: errServer}, response{err: errNotFound}
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, Resolver: NewResolver(confirmNotFound(from(&lenient), from(&strict)))}
		lenient, strict = found, failed // an unrelated search domain fails
		f.expect(found)
		lenient, strict = missing, failed // the name's own search domain fails
		f.expect(found)
		lenient, strict = missing, missing // the name was deleted
		f.expect(missing)
	})
}
