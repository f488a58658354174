package gateway

import (
	"context"
	"maps"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/access/audit"
	"shardstream/gateway/api/auditstream"
	"shardstream/gateway/api/cloudwatch"
	"shardstream/gateway/api/leases"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/sts"
	"shardstream/gateway/console"
	"shardstream/gateway/delivery/channels/rounds"
	"shardstream/gateway/delivery/mappings"
	"shardstream/gateway/delivery/mirrors"
)

// core is all of a gateway except its connections and its metrics. A reset, with which tests erase all data of `shardstream
// dev`, replaces the core as a whole. So whatever a feature remembers belongs here.
type core struct {
	service  *operation.Service
	console  *console.Console     // nil with Config.NoConsole
	reported prometheus.Collector // what clients have sent with PutMetricData
	end      context.CancelFunc   // ends long polls, subscriptions and tasks
	tasks    sync.WaitGroup
}

// startCore returns a core that follows the cluster of g.cfg. The caller must close it.
func (g *Gateway) startCore() *core {
	cfg := g.cfg
	cfg.MappingRole = mappings.RoleOf(g.destinations)
	served := make(operation.Table)
	for _, family := range families(cfg.MemoryPlan(), g.destinations) {
		maps.Copy(served, family)
	}
	cloudWatch, reported := cloudwatch.API(cfg.Now)
	if cfg.Registerer != nil {
		cfg.Registerer.MustRegister(reported)
	}
	draining, end := context.WithCancel(g.draining)
	c := &core{service: operation.New(cfg, g.metrics, draining, served, mappings.API(g.destinations), leases.API(cfg.MemoryPlan()), cloudWatch, sts.API()), reported: reported, end: end}
	c.service.Audit = startAudit(c.service)
	if !cfg.NoConsole {
		c.console = console.New(c.service)
		c.console.Roles = g.destinations
		if cfg.Reset != nil {
			c.console.Reset = g.reset
		}
		c.tasks.Go(func() { c.console.SampleTraffic(draining) })
	}
	c.tasks.Go(func() { c.service.Quotas.Follow(draining) })
	c.tasks.Go(func() { c.service.Meter.Run(draining) })
	c.tasks.Go(func() { followPolicies(draining, c.service) })
	c.tasks.Go(func() { tidy(draining, c.service) })
	if c.service.Issuers != nil {
		if cfg.Registerer != nil {
			cfg.Registerer.MustRegister(c.service.Issuers)
		}
		c.tasks.Go(func() { c.service.Issuers.Run(draining) })
	}
	if cfg.DeliverJobs > 0 {
		c.tasks.Go(func() { rounds.Run(draining, c.service, g.destinations) })
		c.tasks.Go(func() { mappings.Run(draining, c.service, g.destinations) })
		c.tasks.Go(func() { mirrors.Run(draining, c.service, g.destinations) })
	}
	if cfg.Faults != nil {
		c.tasks.Go(func() { cfg.Faults.Run(draining) })
	}
	return c
}

// startAudit returns the audit log, or nil if the gateway has none.
func startAudit(s *operation.Service) *audit.Log {
	sink := s.Config.Audit
	if s.Config.AuditStream != "" {
		sink = auditstream.Sink(s)
	}
	if sink == nil {
		return nil
	}
	return audit.Start(audit.Config{Sink: sink, Gateway: s.Config.Name, Now: s.Clock.Now, Logger: s.Log, Dropped: s.Metrics.AuditDropped})
}

// close writes the rest of the audit log and of the usage, and waits for the core's goroutines. The caller must first have
// cancelled them, with c.end or Gateway.drain.
func (c *core) close() {
	if c.service.Audit != nil {
		c.service.Audit.Close(c.service.Config.RequestTimeout)
	}
	c.tasks.Wait()
	c.service.Meter.Flush(context.Background())
	c.service.Tails.Close()
	c.service.Metacache.Close()
	c.service.Keys.Close()
	if r := c.service.Config.Registerer; r != nil {
		r.Unregister(c.reported)
		if c.service.Issuers != nil {
			r.Unregister(c.service.Issuers)
		}
	}
}
