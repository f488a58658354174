package copier

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"shardstream/gateway/delivery/outcall/source"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A mirror leaves a gateway that can't reach its source (gateway/delivery/assign). That gateway then probes the source, and gets
// the role's mirrors again only after a response. So no mirror keeps moving while the source is down for all gateways.

const probeEvery = 10 * time.Second

// targetOf returns the assign.Task.Target of a mirror. A role has one endpoint.
func targetOf(m *pb.Mirror) string { return "mirror/" + m.RoleArn }

// noteReach records the result of a refresh that began at a time.
func (m *mirror) noteReach(err error, began time.Time) {
	isMissed := errors.Is(err, source.ErrUnreachable)
	m.copier.noteReach(targetOf(m.stored), isMissed)
	m.mu.Lock()
	defer m.mu.Unlock()
	if !isMissed {
		m.firstMiss, m.lastMiss = time.Time{}, time.Time{}
		return
	}
	if m.firstMiss.IsZero() {
		m.firstMiss = began
	}
	m.lastMiss = time.Now()
}

// unreachableFor returns for how long all refreshes have missed the source.
func (m *mirror) unreachableFor() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lastMiss.Sub(m.firstMiss)
}

func (c *copier) noteReach(target string, isMissed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if isMissed {
		c.missed[target] = true
	} else {
		delete(c.missed, target)
	}
}

// misses is assign.Config.Misses.
func (c *copier) misses(target string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.missed[target]
}

// keepProbing calls each source that this gateway has missed, until ctx ends.
func (c *copier) keepProbing(ctx context.Context) {
	for wait.For(ctx, probeEvery) == nil {
		c.mu.Lock()
		missed := maps.Clone(c.missed)
		c.mu.Unlock()
		var probes sync.WaitGroup
		for target := range missed {
			probes.Go(func() {
				c.noteReach(target, errors.Is(c.probe(ctx, c.cfg.Metadata.Load(), target), source.ErrUnreachable))
			})
		}
		probes.Wait()
	}
}

// probe lists the shards of one of a target's sources. It returns nil if this gateway may copy none.
func (c *copier) probe(ctx context.Context, view *metadata.View, target string) error {
	for v := range view.Mirrors {
		if !isRunning(v) || targetOf(v.Mirror) != target {
			continue
		}
		if from, err := c.cfg.Source(v.Mirror); err == nil {
			_, err = from.Shards(ctx)
			return err
		}
	}
	return nil
}
