// Package transport serves HTTP/1.1 and HTTP/2 for the gateway, and enforces the limits on memory, time and connections. It
// leaves the operations to Config.Serve.
//
// The package uses these terms:
//   - The head of a request is its request line and its header fields.
//   - The quick path serves the usual HTTP/1.1 requests without net/http (quick.go).
//   - A share is the part of a memory budget that one owner, such as an access key, may use (package membudget).
//   - A connection is unauthenticated until it has carried a valid signature. After that it is authenticated, or proven.
//
// With authentication, the server limits what unauthenticated connections can use. Their cost is an estimate of their memory
// (cost.go), and the guard closes some of them if the total is too high (guard.go). Their work is an estimate of their CPU time,
// and they must take turns to read if they cause too much of it (turns.go). Their large bodies have a separate budget
// (unauthenticated.go).
package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"hash/maphash"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/gateway/metrics"
	"shardstream/internal/membudget"
	"shardstream/internal/memplan"
)

// Config configures a Server. operation.Config documents the limits.
type Config struct {
	Serve      func(*Request) Reply // answers a request
	Unready    func() error         // returns why the gateway cannot serve, or nil
	AppendDate func([]byte) []byte  // appends the value of the Date header
	Log        *slog.Logger
	Metrics    *metrics.Metrics
	Memory     *membudget.Budget // limits the memory of all request and answer bodies

	// Screen checks a signature as far as it can without the body. It returns the access key, or "" if
	// the signature cannot be valid. Screen is nil without authentication. Otherwise Serve must call
	// Request.MarkAuthenticated for each valid signature.
	Screen func(*Request) string

	Site Site // may be nil
	// OwnHosts lists the domain names whose web pages are the operator's.
	OwnHosts []string

	CORSOrigins                                           []string
	ProcessMemory                                         int64
	MaxConnections, AssuredConnections                    int
	MaxBody, BodyRate                                     int
	RequestTimeout, BodyGrace, HeaderTimeout, IdleTimeout time.Duration
}

// Site is a web site on the API's port. Its requests have the same limits as all others. They may
// have any method, and Config.CORSOrigins does not apply to them.
type Site interface {
	Serves(*http.Request) bool
	Respond(*Request) Reply
}

// The requests of an HTTP/2 connection share its window, and net/http buffers what they have not
// read. If bodies that wait for memory could fill the window, the bodies that hold the memory would
// never arrive. So the window is larger than the total that waiting bodies may use.
const (
	streamWindow = 1 << 20
	maxUnread    = 64 << 20 // total bytes for the waiting bodies of all connections
	connWindow   = maxUnread + streamWindow
)

const (
	maxHead  = 64 << 10 // bytes of a request's head
	maxFrame = 1 << 20  // bytes of an HTTP/2 frame
)

// peerKey is the context key of a request's *peer.
type peerKey struct{}

// connKey is the context key of a request's *quickConn.
type connKey struct{}

// Server serves HTTP/1.1 and HTTP/2 on one port.
type Server struct {
	cfg    Config
	large  *membudget.Budget // the part of Memory for bodies and answers above firstRead
	unread *membudget.Budget // enforces maxUnread
	http   *http.Server
	quick  quickSet

	leaving atomic.Bool // set by AnnounceShutdown

	// Only a server with authentication uses these fields.
	guard           *guard
	unauthenticated *membudget.Budget // the part of Memory for unauthenticated bodies, by address
	heads           *membudget.Budget // for the headCost of requests on proven connections
	retries         retries
}

// New returns a server. Start it with Serve and stop it with Shutdown.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg, large: membudget.New(largeBudget(cfg.Memory.Size, cfg.MaxBody)), unread: membudget.New(maxUnread), quick: newQuickSet()}
	if cfg.Screen != nil {
		plan := memplan.ForGateway(memplan.Limits{Process: cfg.ProcessMemory})
		s.guard = newGuard(cfg.MaxConnections, plan.Unauthenticated, cfg.Metrics)
		s.unauthenticated, s.heads = membudget.New(cfg.Memory.Size/2), membudget.New(plan.Headers)
		s.retries.seed = maphash.MakeSeed()
	}
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	s.http = &http.Server{
		Handler:           s.Handler(),
		Protocols:         protocols,
		ReadHeaderTimeout: s.cfg.HeaderTimeout,
		IdleTimeout:       s.cfg.IdleTimeout,
		MaxHeaderBytes:    maxHead,
		ErrorLog:          slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelDebug),
		HTTP2: &http.HTTP2Config{
			// The KCL opens one HTTP/2 stream per subscribed shard.
			MaxConcurrentStreams:      5000,
			MaxReadFrameSize:          maxFrame,
			MaxReceiveBufferPerStream: streamWindow,
			// net/http documents a maximum of 4 MiB, but accepts more. A test depends on that.
			MaxReceiveBufferPerConnection: connWindow,
			// Close the connection if the client stops reading.
			WriteByteTimeout: s.cfg.BodyGrace,
			SendPingTimeout:  time.Minute,
		},
		ConnState: s.trackConnection,
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			ctx = context.WithValue(ctx, connKey{}, c)
			return context.WithValue(ctx, peerKey{}, c.(*quickConn).peer)
		},
	}
	return s
}

// AnnounceShutdown makes each further HTTP/1.1 answer say "Connection: close". The server keeps serving.
// HTTP/1.1 has no other way to end a connection safely: a client may be sending a request on an idle
// connection when Shutdown closes it. HTTP/2 needs no announcement, because Shutdown sends GOAWAY.
func (s *Server) AnnounceShutdown() { s.leaving.Store(true) }

// Shutdown stops accepting connections and waits for running requests until ctx
// ends.
func (s *Server) Shutdown(ctx context.Context) error {
	s.quick.shutdown()
	err := errors.Join(s.http.Shutdown(ctx), s.quick.wait(ctx))
	if err != nil {
		s.http.Close()
	}
	return err
}

func (s *Server) trackConnection(c net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		s.cfg.Metrics.Connections.Inc()
	case http.StateActive:
		c.(*quickConn).idle.stop()
	case http.StateIdle:
		c.(*quickConn).idle.start()
	case http.StateClosed, http.StateHijacked:
		s.cfg.Metrics.Connections.Dec()
	}
}

// Serve accepts connections on l until Shutdown, and then returns nil. With a TLS config, it offers
// h2 and http/1.1. Without a config, it serves cleartext HTTP/1.1, and HTTP/2 with prior knowledge.
// Serve closes l.
func (s *Server) Serve(l net.Listener, config *tls.Config) error {
	if config != nil {
		config = config.Clone()
		config.NextProtos = []string{"h2", "http/1.1"}
	}
	if err := s.http.Serve(s.newListener(l, config)); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// Handler returns the handler for the Kinesis API and for the probes under
// /_shardstream/.
func (s *Server) Handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 1 {
			// Clear the write deadline that an earlier event stream may have left on
			// this connection.
			_ = http.NewResponseController(w).SetWriteDeadline(time.Time{})
			if s.leaving.Load() {
				w.Header().Set("Connection", "close")
			}
		}
		// An event stream runs for minutes, so it starts after route has released the request's memory.
		if events := s.route(w, r); events != nil {
			s.serveEvents(w, r, events)
		}
	})
}

func (s *Server) route(w http.ResponseWriter, r *http.Request) *Events {
	p, _ := r.Context().Value(peerKey{}).(*peer)
	if key := p.authenticatedKey(); key != "" {
		share, cost := s.heads.For(key), headCost(r)
		if !share.TryAcquire(cost) {
			s.cfg.Metrics.Observe("none", kinesis.CodeServiceUnavailable, time.Now())
			panic(http.ErrAbortHandler) // an answer would hold memory until the client reads it
		}
		defer share.Release(cost)
	}
	if r.ProtoMajor == 1 { // the meter counts HTTP/2 requests
		p.charge(0, requestCost)
	}
	forSite := s.cfg.Site != nil && s.cfg.Site.Serves(r)
	if path, own := strings.CutPrefix(r.URL.Path, "/_shardstream/"); own && !forSite {
		status, text := s.probe(path)
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.WriteHeader(status)
		_, _ = w.Write([]byte(text + "\n"))
		return nil
	}
	return s.serveRequest(w, r, p, forSite)
}

// probe returns the response to the liveness probe (healthz) or the readiness probe (readyz).
func (s *Server) probe(path string) (status int, text string) {
	switch path {
	case "healthz":
		return http.StatusOK, "ok"
	case "readyz":
		if err := s.cfg.Unready(); err != nil {
			return http.StatusServiceUnavailable, err.Error()
		}
		return http.StatusOK, "ready"
	}
	return http.StatusNotFound, "not found"
}
