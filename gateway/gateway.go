// Package gateway serves the Kinesis Data Streams API over HTTP by calling the
// brokers' services. It keeps no state that it cannot rebuild, and never
// imports the broker.
//
// The gateway reports a put as stored only after the shard's leader has
// reported that batch as committed (I19). A read returns no record above the
// high watermark that the leader sent with it (I12).
package gateway

import (
	"context"
	"sync"
	"sync/atomic"

	"shardstream/gateway/api/consumers"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/operation/config"
	"shardstream/gateway/api/queues"
	"shardstream/gateway/api/records"
	"shardstream/gateway/api/resources"
	"shardstream/gateway/api/streams"
	"shardstream/gateway/delivery/channels"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/metrics"
	"shardstream/gateway/transport"
	"shardstream/internal/membudget"
	"shardstream/internal/memplan"
	"shardstream/metadata"
	"shardstream/stream"
)

// Config has the settings of a gateway.
type Config = config.Config

// families returns the operations that a gateway serves. To add a family of
// operations, create a package and list it here.
func families(plan memplan.Gateway, destinations func() *deliveryroles.Set) []operation.Table {
	return []operation.Table{
		streams.Operations(), resources.Operations(), queues.Operations(int(plan.QueueCache)), channels.Operations(destinations),
		records.Operations(), consumers.Operations(),
	}
}

// Gateway serves the Kinesis API.
type Gateway struct {
	*transport.Server

	// A reset replaces core and changes cfg (see reset.go). Requests hold gate for reading while they use either, and a reset
	// holds it for writing while it changes them. resetting serializes resets with each other and with Shutdown.
	gate      sync.RWMutex
	resetting sync.Mutex
	*core
	cfg Config

	destinations func() *deliveryroles.Set
	metrics      *metrics.Metrics
	memory       *membudget.Budget // limits the memory of all request and answer bodies
	stopping     atomic.Bool
	draining     context.Context // ends when Shutdown begins
	drain        context.CancelFunc
}

// New returns a gateway and starts its metadata watch. The caller must call
// Shutdown. destinations returns the current destinations of channels (D9); if it
// is nil, there are none.
func New(cfg Config, destinations func() *deliveryroles.Set) (*Gateway, error) {
	if destinations == nil {
		destinations = func() *deliveryroles.Set { return &deliveryroles.Set{} }
	}
	cfg = cfg.WithDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	g := &Gateway{cfg: cfg, destinations: destinations, memory: membudget.New(cfg.MaxInFlight)}
	var err error
	if g.metrics, err = metrics.New(cfg.Registerer, g.memory.InUse); err != nil {
		return nil, &stream.Error{Kind: stream.Invalid, Op: "gateway.New", Err: err}
	}
	g.metrics.Rejections = cfg.Rejections
	g.draining, g.drain = context.WithCancel(context.Background())
	g.core = g.startCore()
	calls := gated{g}
	var screen func(*transport.Request) string
	if cfg.Credentials != nil {
		screen = calls.Screen
	}
	var site transport.Site
	if !cfg.NoConsole {
		site = calls
	}
	g.Server = transport.New(transport.Config{
		Serve: calls.Serve, Unready: g.Unready, AppendDate: calls.AppendDate, Log: cfg.Logger, Metrics: g.metrics, Memory: g.memory,
		MaxConnections: cfg.MaxConnections, AssuredConnections: cfg.AssuredConnections, ProcessMemory: cfg.ProcessMemory,
		MaxBody: cfg.MaxBody, BodyRate: cfg.BodyRate, RequestTimeout: cfg.RequestTimeout,
		BodyGrace: cfg.BodyGrace, HeaderTimeout: cfg.HeaderTimeout, IdleTimeout: cfg.IdleTimeout, CORSOrigins: cfg.CORSOrigins, Screen: screen, Site: site,
		OwnHosts: cfg.ConsoleHosts,
	})
	return g, nil
}

// Ready waits until the gateway knows the cluster's metadata.
func (g *Gateway) Ready(ctx context.Context) error {
	g.gate.RLock()
	defer g.gate.RUnlock()
	return awaitMetadata(ctx, g.service)
}

func awaitMetadata(ctx context.Context, s *operation.Service) error {
	_, err := s.Metacache.Await(ctx, func(m *metadata.View) bool { return m.Cluster != nil })
	return err
}

// Unready returns why the gateway cannot serve, or nil if it has the metadata
// and reaches a broker. Unready does not require a raft leader: puts and gets
// work during a raft election, and the load balancer must not drop all gateways
// at once.
func (g *Gateway) Unready() error {
	if g.stopping.Load() {
		return stream.Errorf(stream.Unavailable, "gateway.Unready", "stopping")
	}
	g.gate.RLock()
	defer g.gate.RUnlock()
	if g.cfg.CheckPaths != nil {
		if err := g.cfg.CheckPaths(); err != nil {
			return err
		}
	}
	return g.service.Metacache.Unready()
}

// AnnounceShutdown makes the gateway unready, and asks clients to close their connections. The gateway
// keeps serving, so that load balancers and clients have time to move to other gateways.
func (g *Gateway) AnnounceShutdown() {
	g.stopping.Store(true)
	g.Server.AnnounceShutdown()
}

// Shutdown stops accepting connections and waits for running requests until ctx
// ends. It then writes the rest of the audit log, for up to RequestTimeout, and stops
// the gateway's goroutines.
func (g *Gateway) Shutdown(ctx context.Context) error {
	g.stopping.Store(true)
	g.drain()
	err := g.Server.Shutdown(ctx)
	g.resetting.Lock()
	defer g.resetting.Unlock()
	g.core.close()
	g.metrics.Unregister()
	return err
}
