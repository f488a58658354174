package traffic

import (
	"slices"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A sample has the rates of all streams and shards in one interval. A load is the mean of the latest samples, which this
// file computes.

// LoadWindow is the least time that a load covers, so that a producer that sends in bursts has a steady rate.
const LoadWindow = 30 * time.Second

const (
	// leastCoveredMs keeps the first records of a new stream from looking like a flood.
	leastCoveredMs = 1000
	// measuringMs is the age below which a child shard has no load yet. People compare its load with the parent's.
	measuringMs = 5000
)

// mean returns the mean rates of consecutive samples. The mean of a stream or a shard covers only the time in which it
// took records and was measured. What the last sample lacks is unknown.
func mean(samples []*Sample) *Sample {
	last := samples[len(samples)-1]
	m := emptySample(last.view)
	m.AtMs, m.unknown, m.partial, m.parts = last.AtMs, last.unknown, last.partial, slices.Clone(samples)
	for _, s := range samples {
		m.WindowMs += s.WindowMs
	}
	average(m.streams, samples, func(s *Sample) map[stream.StreamID]*rates { return s.streams }, m.streamMsIn)
	average(m.shards, samples, func(s *Sample) map[stream.ShardID]*rates { return s.shards }, m.shardMsIn)
	for id, r := range m.shards {
		hottest, ok := m.hottest[id.Stream]
		if r.demand() > 0 && last.shard(id).GetState() != pb.ShardState_SHARD_STATE_CLOSED && (!ok || m.isHotter(id, hottest)) {
			m.hottest[id.Stream] = id
		}
	}
	return m
}

// streamMsIn returns how many milliseconds of part, one of the samples that s averages, count for a stream's mean. A part that
// lacks some of the stream's shards would lower the mean, so it counts only if s is marked as partial too.
func (s *Sample) streamMsIn(part *Sample, id stream.StreamID) int64 {
	v := part.view.Stream(uint64(id))
	hadGap := part.partial[id] && !s.partial[id]
	switch {
	case v == nil || hadGap:
		return 0
	case part.earlier.Stream(uint64(id)) == nil:
		return part.msSince(v.CreatedMs)
	}
	return part.WindowMs
}

// shardMsIn is like streamMsIn for a shard.
func (s *Sample) shardMsIn(part *Sample, id stream.ShardID) int64 {
	switch {
	case !hasOpened(part.view, id) || part.unknown[id]:
		return 0
	case !hasOpened(part.earlier, id):
		return part.msSince(part.shard(id).CreatedMs)
	}
	return part.WindowMs
}

// hasOpened reports whether a shard takes records, or has done so. A child is in the metadata before that, and gets its
// time of creation when it opens.
func hasOpened(view *metadata.View, id stream.ShardID) bool {
	shard := shardIn(view, id)
	return shard != nil && shard.State != pb.ShardState_SHARD_STATE_CREATING
}

// msSince returns how much of the sample follows a cluster time. It is at least 1, because clocks differ.
func (s *Sample) msSince(clusterMs int64) int64 {
	return max(1, min(s.clusterMs-clusterMs, s.WindowMs))
}

// coveredMs returns the time that a key's mean covers.
func coveredMs[K comparable](samples []*Sample, key K, msIn func(*Sample, K) int64) (ms int64) {
	for _, s := range samples {
		ms += msIn(s, key)
	}
	if ms == 0 {
		return 0
	}
	return max(ms, leastCoveredMs)
}

// average sets the means of all keys that are active in a sample that covers them.
func average[K comparable](means map[K]*rates, samples []*Sample, active func(*Sample) map[K]*rates, msIn func(*Sample, K) int64) {
	for _, s := range samples {
		for key, r := range active(s) {
			if msIn(s, key) > 0 {
				sum := entry(means, key)
				for c := range r {
					sum[c] += r[c] * float32(s.WindowMs)
				}
			}
		}
	}
	for key, sum := range means {
		ms := float32(coveredMs(samples, key, msIn))
		for c := range sum {
			sum[c] /= ms
		}
	}
}

// shard returns nil if the shard did not exist at the end of the sample.
func (s *Sample) shard(id stream.ShardID) *pb.Shard { return shardIn(s.view, id) }

func shardIn(view *metadata.View, id stream.ShardID) *pb.Shard {
	if v := view.Stream(uint64(id.Stream)); v != nil {
		return v.Shard(id.Number)
	}
	return nil
}

func (s *Sample) isHotter(a, b stream.ShardID) bool {
	more := s.shards[a].demand() - s.shards[b].demand()
	return more > 0 || (more == 0 && a.Number < b.Number)
}
