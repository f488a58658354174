package shards

import (
	"cmp"
	"context"
	"slices"
	"time"

	"shardstream/internal/text"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// While load saturates this node's disk, this file finds the streams with the most traffic, so that `cluster status`
// can name them.

const (
	sampleTrafficEvery = 2 * time.Second
	// trafficSamples is how many earlier samples a rate spans at most. A saturated disk commits its puts in bursts.
	trafficSamples = 5
	// busiestStreams is how many streams a node reports.
	busiestStreams = 10
)

type streamBytes struct{ written, read int64 }

// trafficSample has the bytes that this node's shard leaders have served since its start.
type trafficSample struct {
	at      time.Time
	streams map[stream.StreamID]streamBytes
}

// IsSaturated reports whether load saturates this node's disk, by its own measurement or by the cluster's verdict.
func (h *Host) IsSaturated() bool {
	return h.env.diskLoad.IsSaturated() || h.Slow().IsSaturated(h.node)
}

// Saturation describes the load on this node's disk. It returns nil unless the disk is saturated.
func (h *Host) Saturation() *pb.Saturation {
	if !h.IsSaturated() {
		return nil
	}
	return cmp.Or(h.saturation.Load(), new(pb.Saturation))
}

// watchSaturation finds the busiest streams while the disk is saturated, until ctx ends.
func (h *Host) watchSaturation(ctx context.Context) {
	var samples []trafficSample
	for wait.For(ctx, sampleTrafficEvery) == nil {
		if !h.IsSaturated() {
			samples = nil
			h.saturation.Store(nil)
			continue
		}
		sample := h.sampleTraffic()
		if len(samples) > 0 {
			h.saturation.Store(&pb.Saturation{Streams: sample.busiestSince(samples[0])})
		}
		if len(samples) == trafficSamples {
			samples = slices.Delete(samples, 0, 1)
		}
		samples = append(samples, sample)
	}
}

func (h *Host) sampleTraffic() trafficSample {
	sample := trafficSample{at: time.Now(), streams: make(map[stream.StreamID]streamBytes)}
	h.each(func(s *hosted) {
		id, t := s.Key().Shard.Stream, &s.traffic
		sum := sample.streams[id]
		sum.written += int64(t[stream.WriteBytes].Load())
		sum.read += int64(t[stream.ReadBytes].Load() + t[stream.FanOutBytes].Load() + t[stream.OtherReadBytes].Load())
		sample.streams[id] = sum
	})
	return sample
}

// busiestSince returns the streams with the most traffic since an earlier sample, the busiest first.
func (s trafficSample) busiestSince(earlier trafficSample) (loads []*pb.StreamLoad) {
	elapsed := s.at.Sub(earlier.at)
	for id, now := range s.streams {
		before := earlier.streams[id]
		written, read := max(0, now.written-before.written), max(0, now.read-before.read) // a dropped replica takes its counts along
		if written+read > 0 {
			loads = append(loads, &pb.StreamLoad{
				StreamId: uint64(id), WrittenPerSecond: text.PerSecond(written, elapsed), ReadPerSecond: text.PerSecond(read, elapsed),
			})
		}
	}
	slices.SortFunc(loads, func(a, b *pb.StreamLoad) int {
		return cmp.Compare(b.WrittenPerSecond+b.ReadPerSecond, a.WrittenPerSecond+a.ReadPerSecond)
	})
	return loads[:min(len(loads), busiestStreams)]
}
