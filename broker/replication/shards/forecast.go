package shards

import (
	"cmp"
	"iter"
	"maps"
	"math"
	"slices"
	"time"

	"shardstream/broker/replication/archive"
	"shardstream/broker/storage/recordlog"
	"shardstream/internal/usage"
	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file predicts when this node's disk will be full. It assumes that each stream keeps its current rate, and grows
// until its retention, its size limit or the archive removes records as fast as they arrive.

const (
	// A stream's current rate is its average over rateWindow, or over the age of its records if that is at least minRateWindow.
	rateWindow    = 15 * time.Minute
	minRateWindow = time.Minute
	shownStreams  = 3
)

// streamGrowth describes one stream's records on this disk. It follows from their arrival times, so a restart does not
// reset it, and a copy does not count as growth.
type streamGrowth struct {
	id            uint64
	bytes, recent float64 // all, and those of the last rateWindow
	age           float64 // of the oldest record, in seconds
	archivedAge   float64 // the same in the archive, if bytes include it
	ancestorsAge  float64 // an upper bound of the age in the shards' ancestors, whose rates other brokers may add
	keep          float64 // how long records stay on the disk, in seconds
	most          float64 // bytes to which a size limit or the archive keeps the stream
}

// add counts a period of a log. Its bytes count as recent in proportion to the part of the period that lies in rateWindow.
func (g *streamGrowth) add(p recordlog.Period, nowMs int64) {
	inWindow := float64(p.LastMs+1-(nowMs-rateWindow.Milliseconds())) / float64(max(0, p.LastMs-p.FirstMs)+1)
	g.bytes += float64(p.Bytes)
	g.recent += float64(p.Bytes) * min(max(inWindow, 0), 1)
	g.age = max(g.age, float64(nowMs-p.FirstMs)/1000)
}

// rate returns the current rate in bytes per second. A stream that is younger than rateWindow is averaged over its age.
func (g *streamGrowth) rate() float64 {
	return g.recent / min(max(g.age, g.ancestorsAge, minRateWindow.Seconds()), rateWindow.Seconds())
}

// sizeIn returns the stream's bytes after some seconds: the share of the present bytes that is left by then, plus the new
// bytes that have not expired themselves. It assumes that the present records arrived evenly. So if they span 10 hours and
// stay for 24, all are left for 14 more hours, and then a tenth expires in each hour.
func (g *streamGrowth) sizeIn(seconds float64) float64 {
	left := min(max((g.keep-seconds)/max(min(max(g.age, g.archivedAge), g.keep), 1), 0), 1)
	return min(g.bytes*left+g.rate()*min(seconds, g.keep), g.most)
}

// fullIn returns after how many seconds the streams have grown by room, or 0 if they never do. Their total can fall and rise,
// so it tries the times in order, in steps of 5%.
func fullIn(streams []*streamGrowth, room int64) float64 {
	longest := float64(stream.Retentions.Max) * time.Hour.Seconds() // no stream grows after that
	for seconds := 1.0; seconds < longest; seconds = math.Ceil(seconds * 1.05) {
		growth := 0.0
		for _, g := range streams {
			growth += g.sizeIn(seconds) - g.bytes
		}
		if growth >= float64(room) {
			return seconds
		}
	}
	return 0
}

// DiskStatus describes this node's disk, and predicts when it will be full. It returns nil before the first report.
func (h *Host) DiskStatus() *pb.DiskStatus {
	report := h.disk.last.Load() // a new measurement would hang with the disk
	if report == nil {
		return nil
	}
	disk := placement.Disk{Capacity: report.Capacity, Used: report.Used}
	archiveKeepsUp := h.Archive.IsHealthy() && disk.Fits(0, h.disk.highWater+evictionDepth/2)
	streams := h.growth(archiveKeepsUp)
	seconds := fullIn(streams, report.Capacity-report.Used)
	status := &pb.DiskStatus{
		Capacity: report.Capacity, Used: report.Used, FullInSeconds: int64(seconds),
		HighWaterPercent: uint32(math.Round(100 * h.disk.highWater)), Evicts: report.EvictBeforeMs != 0 && archiveKeepsUp,
	}
	size := func(g *streamGrowth) float64 { return max(g.bytes, g.sizeIn(seconds)) }
	slices.SortFunc(streams, func(x, y *streamGrowth) int { return cmp.Or(cmp.Compare(size(y), size(x)), cmp.Compare(x.id, y.id)) })
	for _, g := range streams[:min(len(streams), shownStreams)] {
		status.Streams = append(status.Streams, &pb.StreamUsage{StreamId: g.id, Bytes: int64(g.bytes), BytesPerSecond: int64(g.rate())})
	}
	return status
}

// growth returns the streams that have records on this disk, except ledgers, which compaction keeps small. If the archive
// keeps up and takes a stream, that stream's most is 0, because evictions remove its records before the disk is full.
func (h *Host) growth(archiveKeepsUp bool) []*streamGrowth {
	state, nowMs := h.meta.State(), h.clock.ArrivalMs()
	byID := make(map[uint64]*streamGrowth)
	var periods []recordlog.Period
	h.each(func(s *hosted) {
		of := state.Stream(uint64(s.Key().Shard.Stream))
		periods = s.log.AppendPeriods(periods[:0])
		if len(periods) == 0 || of == nil || metadata.IsLedger(of) {
			return
		}
		g := byID[of.Id]
		if g == nil {
			g = &streamGrowth{id: of.Id, keep: metadata.Retention(of).Seconds()}
			byID[of.Id] = g
		}
		for _, p := range periods {
			g.add(p, nowMs)
		}
		switch {
		case archiveKeepsUp && h.Archive.Takes(of): // its records give way to others
		case metadata.IsDeleted(of):
			g.most = g.bytes
		case metadata.SizeLimit(of) > 0 && !h.Archive.Uploads(of): // otherwise the limit counts the smaller size in the archive
			bytes, saved := s.log.Sizes() // the limit does not count what blocks save
			share := float64(s.stream.shardBytes.Load()) * float64(bytes) / float64(max(1, bytes+saved))
			g.most = min(max(g.most+share, g.bytes), float64(of.MaxBytes))
		default:
			g.most = math.Inf(1)
		}
	})
	return slices.Collect(maps.Values(byID))
}

// storedGrowth predicts the growth of the shards of a stream that this node leads, with their archived records.
func (h *Host) storedGrowth(state *metadata.State, id uint64) *pb.StoredGrowth {
	g, nowMs := streamGrowth{most: math.Inf(1)}, h.clock.ArrivalMs()
	var periods []recordlog.Period
	var stored, savings uint64
	for shard, log := range h.ledLogs(state, id) {
		periods = log.AppendPeriods(periods)
		stored += archive.Bytes(shard, log)
		_, saved := log.Sizes()
		savings += uint64(max(0, saved))
		if len(shard.Parents) > 0 {
			g.ancestorsAge = float64(nowMs-state.Stream(id).CreatedMs) / 1000
		}
		if a := shard.Archive; metadata.ArchivedEnd(shard) > a.GetStart() {
			g.archivedAge = max(g.archivedAge, float64(nowMs-a.FirstMs)/1000)
		}
	}
	for _, p := range periods {
		g.add(p, nowMs)
	}
	g.bytes, g.keep = float64(stored), metadata.Retention(state.Stream(id)).Seconds()
	return &pb.StoredGrowth{Bytes: int64(g.sizeIn(usage.GrowthPeriod.Seconds()) - g.bytes), BlockSavings: savings}
}

// ledLogs returns the shards of a stream that this node leads, with their logs.
func (h *Host) ledLogs(state *metadata.State, id uint64) iter.Seq2[*pb.Shard, *recordlog.Replica] {
	return func(yield func(*pb.Shard, *recordlog.Replica) bool) {
		for _, shard := range state.Shards(id) {
			shardID := stream.ShardID{Stream: stream.StreamID(id), Number: shard.Number}
			leader := stream.ReplicaKey{Shard: shardID, Replica: stream.ReplicaID(shard.Leader)}
			if log := h.records.Replica(leader); log != nil && !yield(shard, log) {
				return
			}
		}
	}
}
