// Package traffic turns the counters of the shards' leaders and of this gateway into rates, and keeps
// their history in bounded memory. Its callers never wait for a broker.
package traffic

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"shardstream/gateway/api/operation/metering"
	"shardstream/gateway/metrics"
	"shardstream/internal/parallel"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// The pause between two readings grows with their size, so the sampler's share of a core is bounded.
const (
	minPause      = time.Second
	pausePerShard = 50 * time.Microsecond
	pausePerRow   = time.Millisecond // for each row of counters
	idleFactor    = 10               // lengthens the pause while nobody asks
	viewedFor     = 10 * time.Second // how long a question counts
)

type Config struct {
	View    func() *metadata.View
	Broker  func(m *metadata.View, node string) (pb.DataClient, error)
	Metrics *metrics.Metrics
}

// Sampler reads all counters at intervals.
type Sampler struct {
	cfg     Config
	started time.Time

	recent []*Sample // those of the last loadWindow; only Run uses it

	mu      sync.Mutex // protects all below
	askedAt time.Time
	load    *Sample // the mean of recent
	total   history
	streams histories[stream.StreamID]
	shards  histories[stream.ShardID]
}

// New returns a sampler. The caller must call Run.
func New(cfg Config) *Sampler {
	return &Sampler{
		cfg: cfg, started: time.Now(), load: new(Sample),
		streams: histories[stream.StreamID]{maxStreams, streamPoints, make(map[stream.StreamID]*history)},
		shards:  histories[stream.ShardID]{maxShards, shardPoints, make(map[stream.ShardID]*history)},
	}
}

// Run samples until ctx ends.
func (s *Sampler) Run(ctx context.Context) {
	before := s.read(ctx, minPause)
	for {
		pause := before.pause()
		if !s.wait(ctx, pause) {
			return
		}
		now := s.read(ctx, pause)
		s.record(before, now)
		before = now
	}
}

func (r *reading) pause() time.Duration {
	rows, shards := len(r.gateway), 0
	for _, b := range r.brokers {
		rows += len(b.shards)
	}
	for v := range r.view.All {
		shards += len(v.Shards)
	}
	return max(minPause, time.Duration(rows)*pausePerRow+time.Duration(shards)*pausePerShard)
}

// wait waits for one pause, or for up to idleFactor pauses while nobody asks. It returns false if ctx has ended.
func (s *Sampler) wait(ctx context.Context, pause time.Duration) bool {
	for range idleFactor {
		if wait.For(ctx, pause) != nil {
			return false
		}
		if s.isViewed() {
			break
		}
	}
	return true
}

func (s *Sampler) isViewed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.askedAt) <= viewedFor
}

func (s *Sampler) read(ctx context.Context, timeout time.Duration) *reading {
	r := &reading{at: time.Now(), view: s.cfg.View(), gateway: make(map[string]metrics.Totals)}
	for v := range r.view.All {
		if metadata.IsLedger(v.Stream) {
			continue
		}
		if totals := s.cfg.Metrics.OfStream(v.Name).Totals(); totals != (metrics.Totals{}) {
			r.gateway[v.Name] = totals
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r.brokers, _ = parallel.ByKey(metering.Serving(r.view), func(node string) (*brokerCounters, error) { return s.ask(ctx, r.view, node) })
	return r
}

func (s *Sampler) ask(ctx context.Context, view *metadata.View, node string) (*brokerCounters, error) {
	data, err := s.cfg.Broker(view, node)
	if err != nil {
		return nil, err
	}
	response, err := data.Traffic(ctx, &pb.TrafficRequest{})
	if err != nil {
		return nil, err
	}
	if counters := parseCounters(response); counters != nil {
		return counters, nil
	}
	return nil, errors.New("the counters are malformed")
}

func (s *Sampler) record(before, now *reading) {
	sample := newSample(before, now)
	fromMs, toMs := s.unixMs(before.at), s.unixMs(now.at)
	sample.AtMs, sample.WindowMs = toMs, toMs-fromMs
	s.recent = slices.DeleteFunc(append(s.recent, sample), func(old *Sample) bool { return old.AtMs <= toMs-loadWindow.Milliseconds() })
	load := mean(s.recent)
	isDeleted := func(id stream.StreamID) bool { return now.view.Stream(uint64(id)) == nil }

	s.mu.Lock()
	defer s.mu.Unlock()
	s.load = load
	s.total.add(point{fromMs, toMs, sample.total}, streamPoints)
	maps.DeleteFunc(s.streams.byKey, func(id stream.StreamID, _ *history) bool { return isDeleted(id) })
	maps.DeleteFunc(s.shards.byKey, func(id stream.ShardID, _ *history) bool {
		return isDeleted(id.Stream) || now.view.Stream(uint64(id.Stream)).Shard(id.Number).GetState() == pb.ShardState_SHARD_STATE_EXPIRED
	})
	s.streams.record(fromMs, toMs, sample.streams, sample.partial)
	s.shards.record(fromMs, toMs, sample.shards, sample.unknown)
}

// unixMs follows the monotonic clock, so that points stay in order if the wall clock jumps.
func (s *Sampler) unixMs(t time.Time) int64 { return s.started.Add(t.Sub(s.started)).UnixMilli() }

// Load returns the mean rates of the last loadWindow.
func (s *Sampler) Load() *Sample {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.askedAt = time.Now()
	return s.load
}

// OfCluster returns the history of all streams together, after a time.
func (s *Sampler) OfCluster(afterMs int64) Series {
	return s.series(afterMs, func() *history { return &s.total })
}

// OfStream returns the history of a stream after a time.
func (s *Sampler) OfStream(id uint64, afterMs int64) Series {
	return s.series(afterMs, func() *history { return s.streams.view(stream.StreamID(id)) })
}

// OfShard returns the history of a shard after a time.
func (s *Sampler) OfShard(streamID uint64, number uint32, afterMs int64) Series {
	series := s.series(afterMs, func() *history { return s.shards.view(shardID(streamID, number)) })
	clear(series.Gateway) // the gateway counts by stream
	return series
}

func (s *Sampler) series(afterMs int64, findLocked func() *history) Series {
	s.mu.Lock()
	s.askedAt = time.Now()
	points := findLocked().after(afterMs)
	s.mu.Unlock()
	return newSeries(points)
}
