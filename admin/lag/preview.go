package lag

import (
	"context"
	"time"

	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Deletion is a change that deletes a stream's oldest records. Exactly one field is set.
type Deletion struct {
	BeforeMs       int64 `json:"beforeMs,omitempty"`
	MaxBytes       int64 `json:"maxBytes,omitempty"`
	RetentionHours int32 `json:"retentionHours,omitempty"`
}

// Preview describes what a Deletion would delete now. For a size limit, it assumes the limit's deepest trim.
type Preview struct {
	Size      Size       `json:"size"`
	Deleted   Size       `json:"deleted"`
	Consumers []Affected `json:"consumers"`
	Problem   string     `json:"problem,omitempty"` // why consumers are missing
	// MirrorBehind means that a mirror may not have copied all records before a trim's time yet.
	MirrorBehind bool `json:"mirrorBehind,omitempty"`
}

// Affected is a consumer that a Deletion would, or might, cost records.
type Affected struct {
	Name        string `json:"name"`
	Kind        Kind   `json:"kind"`
	Records     uint64 `json:"records"`               // the unfinished records that it loses
	AtMost      bool   `json:"atMost,omitempty"`      // Records is an upper bound
	Unknown     bool   `json:"unknown,omitempty"`     // its position is unknown in a shard that may lose records
	DeadLetters uint64 `json:"deadLetters,omitempty"` // an upper bound
}

// MayLose reports whether the consumer loses anything, or might.
func (a Affected) MayLose() bool { return a.Records > 0 || a.Unknown || a.DeadLetters > 0 }

// cut has the offsets [from, to) that a Deletion removes from a shard. The zero value means that they are unknown.
type cut struct{ from, to uint64 }

// Preview measures a Deletion without changing anything.
func (c Cluster) Preview(ctx context.Context, s *metadata.Stream, d Deletion, nowMs int64) *Preview {
	p := &Preview{Consumers: []Affected{}}
	var cuts map[uint32]cut
	switch {
	case d.MaxBytes > 0:
		cutoffMs, size, kept, complete := c.findDeepestTrim(ctx, s, d.MaxBytes, nowMs)
		cuts = c.measureCuts(ctx, s, cutoffMs, false, p)
		if complete { // the limit's own measure decides
			p.Size.Bytes, p.Deleted.Bytes = uint64(size), uint64(max(0, size-kept))
		} else {
			p.Deleted.Partial, p.Problem = true, "a part of the stream can't be measured"
		}
	case d.RetentionHours > 0:
		cutoffMs := metadata.SubtractUptime(c.Meta.Cluster, nowMs, time.Duration(d.RetentionHours)*time.Hour)
		cuts = c.measureCuts(ctx, s, max(1, cutoffMs), true, p) // decades can reach back before 1970
	default:
		cuts = c.measureCuts(ctx, s, d.BeforeMs, false, p)
		if s.Mirror != nil {
			saved, err := mirrorstate.Store(c.OwnStore()).Mirrors(ctx)
			p.MirrorBehind = err != nil || saved[s.Mirror.Id].GetCompleteMs() < d.BeforeMs
		}
	}
	if len(cuts) == 0 {
		return p
	}
	consumers, err := c.observe(ctx, Filter{Stream: s.Name})
	if err != nil {
		p.Problem = err.Error()
	}
	for _, n := range consumers {
		if a := n.affectedBy(s, cuts); a.MayLose() {
			p.Consumers = append(p.Consumers, a)
		}
	}
	return p
}

// findDeepestTrim returns the latest cutoff that a size limit may choose, and the stream's bytes before and after that
// trim. The cutoff is 0 if the stream is within the limit.
//
// A trim for a size limit keeps at least 90 % of the limit. So the function bisects the arrival times for a cutoff that keeps
// that much, and stops when it keeps at most 91 %. complete is false if a shard could not be measured.
func (c Cluster) findDeepestTrim(ctx context.Context, s *metadata.Stream, limit, nowMs int64) (cutoffMs, size, kept int64, complete bool) {
	const least, closeEnough = 0.90, 0.91                     // of the limit, which keeps at least nine tenths of itself
	cutoffMs = max(1, s.CreatedMs-2*metadata.MaxSourceSkewMs) // before all records, also copied ones
	size, problem := c.BytesSince(ctx, s, cutoffMs)
	kept = size
	if size <= limit {
		return 0, size, kept, problem == ""
	}
	for highMs := nowMs + 1; problem == "" && highMs-cutoffMs > 1 && float64(kept) > closeEnough*float64(limit); {
		var bytes int64
		ms := (cutoffMs + highMs) / 2
		bytes, problem = c.BytesSince(ctx, s, ms)
		if float64(bytes) >= least*float64(limit) {
			cutoffMs, kept = ms, bytes
		} else {
			highMs = ms
		}
	}
	return cutoffMs, size, kept, problem == ""
}

// measureCuts sets the sizes of a preview, and returns the cuts of the shards that may lose records before a time. With
// byCopyTime, a mirrored record counts by the time at which this cluster stored it, as it does for the retention period.
// Otherwise it counts by its arrival at the source.
func (c Cluster) measureCuts(ctx context.Context, s *metadata.Stream, cutoffMs int64, byCopyTime bool, p *Preview) map[uint32]cut {
	measureFrom := func(ms int64) map[*pb.Shard]*pb.ShardProgress {
		return c.Ask(ctx, listed(s), func(shard *pb.Shard, q *pb.ProgressQuery) {
			askForSize(shard, q)
			q.FromMs, q.ByCopyTime = ms, byCopyTime
			q.Offsets = append(q.Offsets, 0) // so that the leader finds an earlier trim inside an archived chunk
		})
	}
	// In this order, records that expire in between do not count as deleted.
	kept := measureFrom(cutoffMs)
	cuts := make(map[uint32]cut)
	for shard, before := range measureFrom(0) {
		after := kept[shard]
		p.Size.add(shard, before)
		switch {
		case before.Problem != "" || after.Problem != "":
			cuts[shard.Number], p.Deleted.Partial = cut{}, true
		case before.Start < after.Start:
			cuts[shard.Number] = cut{before.Start, after.Start}
			var whole, rest Size
			whole.add(shard, before)
			rest.add(shard, after)
			p.Deleted.Records += metadata.RecordsIn(shard, before.Start, after.Start)
			p.Deleted.Bytes += whole.Bytes - min(whole.Bytes, rest.Bytes)
		}
	}
	return cuts
}

func (n *Consumer) affectedBy(s *metadata.Stream, cuts map[uint32]cut) Affected {
	// A queue may have finished records after its oldest unfinished one.
	a := Affected{Name: n.Name, Kind: n.Kind, AtMost: n.Kind == Queue, Unknown: n.Lag == nil && len(n.Shards) == 0}
	for _, row := range n.Shards {
		removed, ok := cuts[row.Number]
		if !ok {
			continue
		}
		unknown := removed == cut{}
		if row.Lag == nil || (unknown && row.Lag.Records > 0) {
			a.Unknown = true
		} else {
			a.Records += min(row.Lag.Records, metadata.RecordsIn(s.Shard(row.Number), max(row.next, removed.from), removed.to))
		}
		if row.oldestDead != nil && (unknown || *row.oldestDead < removed.to) {
			a.DeadLetters = n.DeadLetters
		}
	}
	return a
}
