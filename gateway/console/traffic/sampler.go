// Package traffic turns the counters of the shards' leaders and of this gateway into rates, and keeps
// their history in bounded memory. Its callers never wait for a broker.
//
// A reading has all counters at one time, and a sample has the rates between two readings. A load is the mean of the samples of
// the last LoadWindow. A history is a list of points, each with the mean rates of one interval. A step is pausesPerStep pauses
// between readings, and adds one point to the history of each stream and shard.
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
	viewedFor     = 10 * time.Second // how long a question counts
)

// pausesPerStep is the length of a point in the history of a stream or a shard. While nobody asks, the sampler reads only
// once per step. Viewers get a fresher load but the same points, so a graph's shape does not depend on who watches it.
const pausesPerStep = 10

type Config struct {
	View    func() *metadata.View
	Broker  func(m *metadata.View, node string) (pb.DataClient, error)
	Metrics *metrics.Metrics
	// ClusterMs returns the time by which the metadata dates streams and shards.
	ClusterMs func() int64
}

// Sampler reads all counters at intervals.
type Sampler struct {
	cfg     Config
	started time.Time

	recent []*Sample // those of the last LoadWindow; only Run uses it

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
	stepStart, pause := before, before.pause()
	for pauses := 1; wait.For(ctx, pause) == nil; pauses++ {
		endsStep := pauses%pausesPerStep == 0
		if !endsStep && !s.isViewed() {
			continue
		}
		now := s.read(ctx, pause)
		sample := s.sample(before, now)
		s.recordLoad(sample)
		if endsStep {
			if stepStart != before {
				sample = s.sample(stepStart, now)
			}
			s.recordStep(sample)
			stepStart, pause = now, now.pause()
		}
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

func (s *Sampler) isViewed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.askedAt) <= viewedFor
}

func (s *Sampler) read(ctx context.Context, timeout time.Duration) *reading {
	r := &reading{at: time.Now(), clusterMs: s.cfg.ClusterMs(), view: s.cfg.View(), gateway: make(map[string]metrics.Totals)}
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

func (s *Sampler) sample(before, now *reading) *Sample {
	sample := newSample(before, now)
	sample.AtMs = s.unixMs(now.at)
	sample.WindowMs = sample.AtMs - s.unixMs(before.at)
	return sample
}

// recordLoad takes each sample. The total has a point for each, because it shows the effect of a fault at once.
func (s *Sampler) recordLoad(sample *Sample) {
	isOld := func(old *Sample) bool { return old.AtMs <= sample.AtMs-LoadWindow.Milliseconds() }
	s.recent = slices.DeleteFunc(append(s.recent, sample), isOld)
	load := mean(s.recent)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.load = load
	s.total.add(point{sample.AtMs - sample.WindowMs, sample.AtMs, sample.total}, streamPoints)
}

// recordStep takes a sample that covers a whole step.
func (s *Sampler) recordStep(step *Sample) {
	isDeleted := func(id stream.StreamID) bool { return step.view.Stream(uint64(id)) == nil }
	fromMs := step.AtMs - step.WindowMs

	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.streams.byKey, func(id stream.StreamID, _ *history) bool { return isDeleted(id) })
	maps.DeleteFunc(s.shards.byKey, func(id stream.ShardID, _ *history) bool {
		return isDeleted(id.Stream) || step.shard(id).GetState() == pb.ShardState_SHARD_STATE_EXPIRED
	})
	s.streams.record(fromMs, step.AtMs, step.streams, step.partial)
	s.shards.record(fromMs, step.AtMs, step.shards, step.unknown)
}

// unixMs follows the monotonic clock, so that points stay in order if the wall clock jumps.
func (s *Sampler) unixMs(t time.Time) int64 { return s.started.Add(t.Sub(s.started)).UnixMilli() }

// Load returns the mean rates of the last LoadWindow.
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
