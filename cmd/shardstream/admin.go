package main

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

func newMetrics() *prometheus.Registry {
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return metrics
}

// admin is the operator's HTTP port: health, metrics and profiles.
type admin struct {
	address net.Addr
	mux     *http.ServeMux
	server  *http.Server
	serving sync.WaitGroup
}

// openAdmin serves the admin port in the background. It returns nil if address is "". ready returns
// the reason why the process can't serve clients, or nil.
func openAdmin(address string, metrics prometheus.Gatherer, ready func() error, logger *slog.Logger) (*admin, error) {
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
	mux.Handle("GET /metrics", promhttp.HandlerFor(metrics, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	a := &admin{
		address: l.Addr(), mux: mux,
		server: &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second, ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug)},
	}
	a.serving.Go(func() {
		if err := a.server.Serve(l); err != nil && !errors.Is(err, http.ErrServerClosed) {
			logger.Error("the admin port stopped serving", "error", err)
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

func (a *admin) close() {
	if a == nil {
		return
	}
	if within(time.Second, a.server.Shutdown) != nil {
		a.server.Close()
	}
	a.serving.Wait()
}
