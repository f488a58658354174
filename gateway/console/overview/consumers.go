package overview

import (
	"context"
	"errors"
	"slices"
	"time"

	"shardstream/admin/lag"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// The cost of a measurement is counted in rows. A row is one consumer in one shard.
const (
	rowsPerConsumer = 20 // stands for the calls that each consumer needs
	// Above maxLiveRows, the survey takes the totals that the raft leader measures for its metrics.
	maxLiveRows = 3000
	pausePerRow = time.Millisecond
	maxPause    = time.Minute
)

// Consumers is one measurement of lag.
type Consumers struct {
	List    []*lag.Consumer
	Problem string // why consumers are missing
	At      time.Time
}

func (c *Consumers) Began() time.Time { return c.At }

// Consumers returns all consumers, without their shards. It fails only if ctx ends.
func (s *Survey) Consumers(ctx context.Context) (*Consumers, error) {
	c, _, err := s.consumers.Get(ctx, struct{}{}, func(ctx context.Context) (*Consumers, error) {
		s.lastConsumers = s.refreshConsumers(ctx, s.lastConsumers)
		return s.lastConsumers, nil
	})
	return c, err
}

func (s *Survey) refreshConsumers(ctx context.Context, last *Consumers) *Consumers {
	m := s.cfg.Meta()
	costUnknown := time.Since(last.At) > maxPause || last.Problem != ""
	if costUnknown || last.rows(m) > maxLiveRows {
		if exported := s.exported(ctx, m); exported != nil && exported.rows(m) > maxLiveRows {
			return exported
		}
	}
	if time.Since(last.At) < min(time.Duration(last.rows(m))*pausePerRow, maxPause) {
		return last
	}
	measured := s.measure(ctx, selection{})
	for _, n := range measured.List {
		n.Shards = nil
	}
	return measured
}

func (c *Consumers) rows(m *metadata.View) int {
	rows := rowsPerConsumer * len(c.List)
	for _, n := range c.List {
		if s := m.StreamByName(n.Stream); s != nil {
			rows += len(s.Shards)
		}
	}
	return rows
}

// exported returns the raft leader's measurement. It returns nil if the leader is unresponsive or new.
func (s *Survey) exported(ctx context.Context, m *metadata.View) *Consumers {
	for _, n := range s.askNodes(ctx, m, &pb.NodeStatusRequest{Lag: true}).Nodes {
		if totals := n.Status.GetLag(); totals != nil {
			list := lag.FromTotals(totals)
			lag.NameFunctions(m, list)
			return &Consumers{list, totals.Problem, time.Now().Add(-time.Duration(totals.AgeMs) * time.Millisecond)}
		}
	}
	return nil
}

// scansAtOnce limits the table scans of Details and of rewinds, because callers can avoid caches with new names.
const scansAtOnce = 4

type selection struct {
	lag.Filter
	noTables bool
}

// Details returns a measurement that includes a consumer's shards. It fails only if ctx ends.
func (s *Survey) Details(ctx context.Context, name, stream string, kind lag.Kind) (*Consumers, error) {
	// The caller may have no right to a table with the name of its fan-out consumer or queue.
	f := selection{lag.Filter{Name: name, Stream: stream}, kind == lag.FanOut || kind == lag.Queue}
	cache := &s.largeDetails
	if v := s.cfg.Meta().StreamByName(stream); v != nil && time.Duration(len(v.Shards))*pausePerRow <= minPause {
		cache = &s.smallDetails
	}
	c, _, err := cache.Get(ctx, f, func(ctx context.Context) (*Consumers, error) {
		if !f.noTables {
			if err := s.BeginScan(ctx); err != nil {
				return &Consumers{Problem: err.Error(), At: time.Now()}, nil
			}
			defer s.EndScan()
		}
		return s.measure(ctx, f), nil
	})
	return c, err
}

// BeginScan waits until the caller may scan lease tables. After a success, the caller must call EndScan.
func (s *Survey) BeginScan(ctx context.Context) error {
	select {
	case s.scans <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errors.New("too many measurements are running")
	}
}

func (s *Survey) EndScan() { <-s.scans }

func (s *Survey) measure(ctx context.Context, f selection) *Consumers {
	cluster, c := s.LagCluster(s.cfg.Meta()), &Consumers{At: time.Now()}
	cluster.NoTables = f.noTables
	list, err := cluster.Measure(ctx, f.Filter)
	if err != nil {
		c.Problem = err.Error()
	}
	// Like the exporter, keep the first of equal consumers.
	c.List = slices.CompactFunc(list, func(a, b *lag.Consumer) bool { return a.Name == b.Name && a.Stream == b.Stream && a.Kind == b.Kind })
	return c
}

// Find returns a consumer, or nil.
func (c *Consumers) Find(name, stream string, kind lag.Kind) *lag.Consumer {
	for _, n := range c.List {
		if n.Name == name && n.Stream == stream && n.Kind == kind {
			return n
		}
	}
	return nil
}
