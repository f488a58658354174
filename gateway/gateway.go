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
	"maps"
	"sync"
	"sync/atomic"

	"shardstream/gateway/channels"
	"shardstream/gateway/channels/destination"
	"shardstream/gateway/channels/rounds"
	"shardstream/gateway/cloudwatch"
	"shardstream/gateway/console"
	"shardstream/gateway/consumers"
	"shardstream/gateway/leases"
	"shardstream/gateway/metrics"
	"shardstream/gateway/operation"
	"shardstream/gateway/queues"
	"shardstream/gateway/records"
	"shardstream/gateway/resources"
	"shardstream/gateway/streams"
	"shardstream/gateway/sts"
	"shardstream/gateway/transport"
	"shardstream/metadata"
	"shardstream/stream"
)

type Config = operation.Config

// families returns the operations that a gateway serves. To add a family of
// operations, create a package and list it here.
func families(destinations func() *destination.Set) []operation.Table {
	return []operation.Table{streams.Operations(), resources.Operations(), queues.Operations(), channels.Operations(destinations), records.Operations(), consumers.Operations()}
}

// Gateway serves the Kinesis API.
type Gateway struct {
	*transport.Server
	service *operation.Service

	memory   *transport.Budget // limits the memory of all request and answer bodies
	stopping atomic.Bool
	drain    context.CancelFunc
	tasks    sync.WaitGroup // goroutines that drain ends
}

// New returns a gateway and starts its metadata watch. The caller must call
// Shutdown. destinations returns the current destinations of channels (D9); if it
// is nil, there are none.
func New(cfg Config, destinations func() *destination.Set) (*Gateway, error) {
	if destinations == nil {
		destinations = func() *destination.Set { return &destination.Set{} }
	}
	cfg = cfg.WithDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	served := make(operation.Table)
	for _, family := range families(destinations) {
		maps.Copy(served, family)
	}
	g := &Gateway{memory: transport.NewBudget(cfg.MaxInFlight)}
	cloudWatch, reported := cloudwatch.API(cfg.Now)
	m, err := metrics.New(cfg.Registerer, g.memory.InUse, reported)
	if err != nil {
		return nil, &stream.Error{Kind: stream.Invalid, Op: "gateway.New", Err: err}
	}
	draining, drain := context.WithCancel(context.Background())
	g.drain = drain
	g.service = operation.New(cfg, m, draining, served, leases.API(), cloudWatch, sts.API())
	var screen func(*transport.Request) string
	if cfg.Credentials != nil {
		screen = g.service.Screen
	}
	var site transport.Site
	if !cfg.NoConsole {
		web := console.New(g.service)
		g.tasks.Go(func() { web.SampleTraffic(draining) })
		site = web
	}
	g.Server = transport.New(transport.Config{
		Serve: g.service.Answer, Unready: g.Unready, AppendDate: g.service.Clock.AppendDate, Log: g.service.Log, Metrics: m, Memory: g.memory,
		MaxBody: cfg.MaxBody, MaxConnections: cfg.MaxConnections, BodyRate: cfg.BodyRate, RequestTimeout: cfg.RequestTimeout,
		BodyGrace: cfg.BodyGrace, HeaderTimeout: cfg.HeaderTimeout, IdleTimeout: cfg.IdleTimeout, CORSOrigins: cfg.CORSOrigins, Screen: screen, Site: site,
	})
	g.tasks.Go(func() { g.service.FollowTenants(draining) })
	if cfg.DeliverJobs > 0 {
		g.tasks.Go(func() { rounds.Run(draining, g.service, destinations) })
	}
	if cfg.Faults != nil {
		g.tasks.Go(func() { cfg.Faults.Run(draining) })
	}
	return g, nil
}

// Ready waits until the gateway knows the cluster's metadata.
func (g *Gateway) Ready(ctx context.Context) error {
	_, err := g.service.Mirror.Await(ctx, func(m *metadata.View) bool { return m.Cluster != nil })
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
	return g.service.Mirror.Unready()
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
	if g.service.Audit != nil {
		g.service.Audit.Close(g.service.Config.RequestTimeout)
	}
	g.tasks.Wait()
	g.service.Mirror.Close()
	g.service.Keys.Close()
	g.service.Metrics.Unregister()
	return err
}
