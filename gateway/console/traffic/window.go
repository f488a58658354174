package traffic

import (
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// loadWindow is the least time that a load covers, so that a producer that sends in bursts has a steady rate.
const loadWindow = 30 * time.Second

// mean returns the mean rates of consecutive samples. The mean of a stream or a shard covers only the samples in which it
// existed and was measured. What the last sample lacks is unknown.
func mean(samples []*Sample) *Sample {
	last := samples[len(samples)-1]
	m := emptySample(last.view)
	m.AtMs, m.unknown, m.partial = last.AtMs, last.unknown, last.partial
	for _, s := range samples {
		m.WindowMs += s.WindowMs
	}
	average(m.streams, samples, func(s *Sample) map[stream.StreamID]*rates { return s.streams }, func(s *Sample, id stream.StreamID) bool {
		return s.view.Stream(uint64(id)) != nil && (!s.partial[id] || last.partial[id])
	})
	average(m.shards, samples, func(s *Sample) map[stream.ShardID]*rates { return s.shards }, func(s *Sample, id stream.ShardID) bool {
		return s.shard(id) != nil && !s.unknown[id]
	})
	for id, r := range m.shards {
		hottest, ok := m.hottest[id.Stream]
		if r.demand() > 0 && last.shard(id).GetState() != pb.ShardState_SHARD_STATE_CLOSED && (!ok || m.isHotter(id, hottest)) {
			m.hottest[id.Stream] = id
		}
	}
	return m
}

// average sets the means of all keys that are active in a sample that covers them.
func average[K comparable](means map[K]*rates, samples []*Sample, active func(*Sample) map[K]*rates, covers func(*Sample, K) bool) {
	for _, s := range samples {
		for key, r := range active(s) {
			if covers(s, key) {
				sum := entry(means, key)
				for c := range r {
					sum[c] += r[c] * float32(s.WindowMs)
				}
			}
		}
	}
	for key, sum := range means {
		var coveredMs int64
		for _, s := range samples {
			if covers(s, key) {
				coveredMs += s.WindowMs
			}
		}
		for c := range sum {
			sum[c] /= float32(max(1, coveredMs))
		}
	}
}

// shard returns nil if the shard did not exist at the end of the sample.
func (s *Sample) shard(id stream.ShardID) *pb.Shard {
	if v := s.view.Stream(uint64(id.Stream)); v != nil {
		return v.Shard(id.Number)
	}
	return nil
}

func (s *Sample) isHotter(a, b stream.ShardID) bool {
	more := s.shards[a].demand() - s.shards[b].demand()
	return more > 0 || more == 0 && a.Number < b.Number
}
