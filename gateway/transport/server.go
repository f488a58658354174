// Package transport serves HTTP/1.1 and HTTP/2 for the gateway, and enforces
// the limits on memory, time and connections. It leaves the operations to
// Config.Serve.
package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"shardstream/gateway/metrics"
)

// Config configures a Server. operation.Config documents the limits.
type Config struct {
	Serve      func(*Request) Reply // answers a request
	Unready    func() error         // returns why the gateway cannot serve, or nil
	AppendDate func([]byte) []byte  // appends the value of the Date header
	Log        *slog.Logger
	Metrics    *metrics.Metrics
	Memory     *Budget // limits the memory of all request and answer bodies

	CORSOrigins                                           []string
	MaxBody, MaxConnections, BodyRate                     int
	RequestTimeout, BodyGrace, HeaderTimeout, IdleTimeout time.Duration
}

// The requests of an HTTP/2 connection share its window, and net/http buffers what they have not
// read. If bodies that wait for memory could fill the window, the bodies that hold the memory would
// never arrive. So the window is larger than the total that waiting bodies may use.
const (
	streamWindow = 1 << 20
	maxUnread    = 64 << 20 // total bytes for the waiting bodies of all connections
	connWindow   = maxUnread + streamWindow
)

// Server serves HTTP/1.1 and HTTP/2 on one port.
type Server struct {
	cfg    Config
	large  *Budget // the part of Memory for bodies and answers above firstRead
	unread *Budget // enforces maxUnread
	http   *http.Server
	quick  quickSet
}

// New returns a server. Start it with Serve and stop it with Shutdown.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg, large: NewBudget(largeBudget(cfg.Memory.Size, cfg.MaxBody)), unread: NewBudget(maxUnread), quick: newQuickSet()}
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	s.http = &http.Server{
		Handler:           s.Handler(),
		Protocols:         protocols,
		ReadHeaderTimeout: s.cfg.HeaderTimeout,
		IdleTimeout:       s.cfg.IdleTimeout,
		MaxHeaderBytes:    64 << 10,
		ErrorLog:          slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelDebug),
		HTTP2: &http.HTTP2Config{
			// The KCL opens one HTTP/2 stream per subscribed shard.
			MaxConcurrentStreams:      5000,
			MaxReceiveBufferPerStream: streamWindow,
			// net/http documents a maximum of 4 MiB, but accepts more. A test depends on that.
			MaxReceiveBufferPerConnection: connWindow,
			// Close the connection if the client stops reading.
			WriteByteTimeout: s.cfg.BodyGrace,
			SendPingTimeout:  time.Minute,
		},
		ConnState: s.countConnections,
	}
	return s
}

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

func (s *Server) countConnections(_ net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		s.cfg.Metrics.Connections.Inc()
	case http.StateClosed, http.StateHijacked:
		s.cfg.Metrics.Connections.Dec()
	}
}

// Serve accepts connections on l until Shutdown, and then returns nil. With a TLS config, it offers
// h2 and http/1.1. Without a config, it serves cleartext HTTP/1.1, and HTTP/2 with prior knowledge.
// Serve closes l.
func (s *Server) Serve(l net.Listener, config *tls.Config) error {
	l = &boundedListener{Listener: l, slots: make(chan struct{}, s.cfg.MaxConnections), closed: make(chan struct{})}
	if config != nil {
		config = config.Clone()
		for _, proto := range []string{"h2", "http/1.1"} {
			if !slices.Contains(config.NextProtos, proto) {
				config.NextProtos = append(config.NextProtos, proto)
			}
		}
		l = tlsListener{l, config}
	}
	if err := s.http.Serve(quickListener{l, s}); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// tlsListener terminates TLS below net/http, so that net/http detects HTTP/2 by
// its preface. Older Java SDKs send the preface without ALPN. The handshake
// runs in the first read, within HeaderTimeout.
type tlsListener struct {
	net.Listener
	config *tls.Config
}

func (l tlsListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	// The wrapper hides from net/http that this is TLS.
	return struct{ net.Conn }{tls.Server(c, l.config)}, nil
}

type boundedListener struct {
	net.Listener
	slots  chan struct{} // a semaphore with one element per open connection
	closed chan struct{}
	once   sync.Once
}

func (l *boundedListener) Accept() (net.Conn, error) {
	select {
	case l.slots <- struct{}{}:
	case <-l.closed:
		return nil, net.ErrClosed
	}
	c, err := l.Listener.Accept()
	if err != nil {
		<-l.slots
		return nil, err
	}
	return &boundedConn{Conn: c, release: sync.OnceFunc(func() { <-l.slots })}, nil
}

func (l *boundedListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

type boundedConn struct {
	net.Conn
	release func()
}

func (c *boundedConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}

// Handler returns the handler for the Kinesis API and for the probes under
// /_shardstream/.
func (s *Server) Handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 1 {
			// Clear the write deadline that an earlier event stream may have left on
			// this connection.
			_ = http.NewResponseController(w).SetWriteDeadline(time.Time{})
		}
		if path, own := strings.CutPrefix(r.URL.Path, "/_shardstream/"); own {
			s.serveOwn(w, path)
			return
		}
		s.serveKinesis(w, r)
	})
}

// serveOwn answers the liveness probe (healthz) and the readiness probe
// (readyz).
func (s *Server) serveOwn(w http.ResponseWriter, path string) {
	answer := func(status int, text string) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.WriteHeader(status)
		_, _ = w.Write([]byte(text + "\n"))
	}
	switch path {
	case "healthz":
		answer(http.StatusOK, "ok")
	case "readyz":
		if err := s.cfg.Unready(); err != nil {
			answer(http.StatusServiceUnavailable, err.Error())
			return
		}
		answer(http.StatusOK, "ready")
	default:
		answer(http.StatusNotFound, "not found")
	}
}
