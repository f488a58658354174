package overview

import (
	"context"
	"errors"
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
	return s.consumers.Get(ctx, struct{}{}, s.refreshConsumers)
}

// refreshConsumers returns the consumers' lag from the cheapest source that is good enough:
//   - the totals that the raft leader has measured, if they have more than maxLiveRows rows. It skips this question if a
//     recent, complete result has shown that the cluster is smaller;
//   - otherwise the last result, while it is younger than pausePerRow for each of its rows;
//   - otherwise a new measurement.
func (s *Survey) refreshConsumers(ctx context.Context, last *Consumers) (_ *Consumers, pause time.Duration) {
	m := s.cfg.Meta()
	costUnknown := last == nil || time.Since(last.At) > maxPause || last.Problem != ""
	if costUnknown || last.rows(m) > maxLiveRows {
		if exported := s.exported(ctx, m); exported != nil && exported.rows(m) > maxLiveRows {
			return exported, minPause
		}
	}
	if last != nil && time.Since(last.At) < min(time.Duration(last.rows(m))*pausePerRow, maxPause) {
		return last, minPause
	}
	measured := s.measure(ctx, selection{})
	for _, n := range measured.List {
		n.Shards = nil
	}
	return measured, minPause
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
	totals := s.askNodes(ctx, m, &pb.NodeStatusRequest{Lag: true}).LagTotals()
	if totals == nil {
		return nil
	}
	return &Consumers{lag.FromTotals(m, totals), totals.Problem, time.Now().Add(-time.Duration(totals.AgeMs) * time.Millisecond)}
}

// scansAtOnce limits the table scans of Details and of rewinds, because callers can avoid caches with new names.
const scansAtOnce = 4

type selection struct {
	lag.Filter
	only lag.Kind
}

// Details returns a measurement that includes a consumer's shards. It fails only if ctx ends.
func (s *Survey) Details(ctx context.Context, name, stream string, kind lag.Kind) (*Consumers, error) {
	// The selection includes the kind, because consumers of two kinds can share a name. A caller who may see one of them need
	// not have permission for the lease table with that name.
	f := selection{lag.Filter{Name: name, Stream: stream}, kind}
	return s.details.Get(ctx, f, func(ctx context.Context, _ *Consumers) (*Consumers, time.Duration) {
		if delivery, _ := metadata.KindOf(string(kind)); kind.IsApplication() || delivery.Assigned { // it reads the lease store
			if err := s.BeginScan(ctx); err != nil {
				return &Consumers{Problem: err.Error(), At: time.Now()}, minPause
			}
			defer s.EndScan()
		}
		c := s.measure(ctx, f)
		if v := s.cfg.Meta().StreamByName(stream); v != nil && time.Duration(len(v.Shards))*pausePerRow <= minPause {
			return c, minPause
		}
		return c, pauseAfter(c.At, time.Second, 10*time.Second)
	})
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
	cluster.Only, cluster.Exported = f.only, s.cfg.LagTotals
	list, err := cluster.Measure(ctx, f.Filter)
	if err != nil {
		c.Problem = err.Error()
	}
	c.List = lag.Distinct(list)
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
