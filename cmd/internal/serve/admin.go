package serve

import (
	"cmp"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"shardstream/broker"
	"shardstream/broker/control/restart"
	"shardstream/cmd/internal/cli"
	"shardstream/internal/tcp"
)

// maxScrapes limits the concurrent requests for /metrics, because each one examines all shards.
const maxScrapes = 4

// maxAdminConns keeps clients of the admin port from taking the file descriptors that storage needs.
const maxAdminConns = 128

type adminFlags struct {
	Pprof bool `help:"Serve Go's profiles at /debug/pprof of the admin port. Anyone who reaches that port can then slow this process down."`
}

// adminPort is the operator's HTTP port: health, metrics and, with --pprof, profiles.
type adminPort struct {
	address net.Addr
	mux     *http.ServeMux
	server  *http.Server
	serving sync.WaitGroup
}

// openAdmin serves the admin port in the background. It returns nil if address is "". ready returns
// the reason why the process can't serve clients, or nil.
func (f adminFlags) openAdmin(e *cli.Env, address string, ready func() error) (*adminPort, error) {
	if address == "" {
		return nil, nil
	}
	l, err := listen("--http-listen", address)
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("GET /healthz", probe(func() error { return nil }))
	mux.Handle("GET /readyz", probe(ready))
	// Clients choose labels with PutMetricData. The registry takes two series with the same 64-bit hash
	// for duplicates, and that error must not fail the whole scrape.
	mux.Handle("GET /metrics", promhttp.HandlerFor(e.Metrics, promhttp.HandlerOpts{
		MaxRequestsInFlight: maxScrapes, ErrorHandling: promhttp.ContinueOnError, ErrorLog: slog.NewLogLogger(e.Log.Handler(), slog.LevelWarn),
	}))
	if f.Pprof {
		mux.HandleFunc("GET /debug/pprof/", pprof.Index)
		mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	}
	conns := tcp.Limit{Max: maxAdminConns}
	a := &adminPort{
		address: l.Addr(), mux: mux,
		server: &http.Server{
			Handler: mux, ReadTimeout: 5 * time.Second, WriteTimeout: 30 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 16 << 10,
			ErrorLog: slog.NewLogLogger(e.Log.Handler(), slog.LevelDebug),
			ConnState: func(c net.Conn, state http.ConnState) {
				switch state {
				case http.StateNew:
					conns.Add(c)
				case http.StateClosed:
					conns.Remove(c)
				}
			},
		},
	}
	a.serving.Go(func() {
		if err := a.server.Serve(l); err != nil && !errors.Is(err, http.ErrServerClosed) {
			e.Log.Error("the admin port stopped serving", "error", err)
		}
	})
	return a, nil
}

// probe answers 200, or 503 with the error of the check.
func probe(check func() error) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if err := check(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Write([]byte("ok\n"))
	}
}

// catchUpProbe is like probe, and passes the request's limit for a catch-up to the check.
func catchUpProbe(check func(limit time.Duration) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		limit, err := restart.CatchUpLimit(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		probe(func() error { return check(cmp.Or(limit, broker.DefaultCatchUpLimit)) })(w, r)
	}
}

func (a *adminPort) close() {
	if a == nil {
		return
	}
	if within(time.Second, a.server.Shutdown) != nil {
		a.server.Close()
	}
	a.serving.Wait()
}
