package recordlog

import (
	"cmp"
	"math"
	"slices"
	"time"

	"shardstream/stream"
)

// TrimBefore advances the log start to the first batch that arrived at or after ms (Unix
// milliseconds), but not past limit or the durable end. It returns the new log start. The start
// becomes durable with the next checkpoint, segment deletion or Close. A crash before then may bring
// trimmed batches back.
func (r *Replica) TrimBefore(ms int64, limit stream.Offset) stream.Offset {
	r.mu.Lock()
	start := r.start
	if start >= min(r.durable, limit) || r.startMs >= ms {
		r.mu.Unlock()
		return start
	}
	r.mu.Unlock()
	o, arrival, err := r.findTime(ms)
	if err != nil {
		return r.Start() // trim nothing if the search fails, for example on damage
	}
	if o > limit {
		o, arrival = limit, 0
	}
	r.trim(o, arrival)
	return r.Start()
}

// TrimTo advances the log start to o, but not past the durable end. As with
// TrimBefore, the new start is not durable at once.
func (r *Replica) TrimTo(o stream.Offset) { r.trim(o, 0) }

// trim advances the log start to o. arrival is the arrival time of the batch at
// o, or 0 if unknown.
func (r *Replica) trim(o stream.Offset, arrival int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if o > r.durable {
		o, arrival = r.durable, 0
	}
	if o == r.start && arrival != 0 {
		r.startMs = arrival // TrimTo leaves it unknown; without it, each TrimBefore would search again
	}
	if o <= r.start || r.dropped {
		return
	}
	r.start, r.startMs = o, arrival
	if n := r.recentAt(o); n > 0 {
		last := r.recent[n-1].end
		r.dropRecentLocked(n)
		r.spilled = max(r.spilled, last)
	}
	for len(r.holes) > 0 && r.holes[0].End <= o {
		r.holes = r.holes[1:]
	}
	r.corruption = slices.DeleteFunc(slices.Clone(r.corruption), func(d Corruption) bool { return d.Range.End <= o })
	if len(r.segs) > 0 && r.segs[0].end <= o {
		r.log.queueTrim(r)
	}
}

// UntilTrimmed is the retention of records that do not expire, but that their owner trims.
const UntilTrimmed time.Duration = -1

// SetRetention sets how long the replica's records stay on this disk; 0 means unknown. The log
// keeps records together that expire together. The value is not durable.
func (r *Replica) SetRetention(d time.Duration) { r.retention.Store(int64(d)) }

// ExpectSize announces that trims will keep the replica at about this size; 0 means unknown. The value is not durable.
func (r *Replica) ExpectSize(bytes int64) {
	r.expectedKiB.Store(int32(min((bytes+1023)>>10, math.MaxInt32)))
}

const (
	// segmentsPerReplica is the number of segments into which a replica is divided at least, if space is scarce.
	segmentsPerReplica = 16
	minSegmentSize     = 256 << 10
)

// segmentMayHave reports whether the replica's last segment may grow to a size. A trim frees only whole segments, so a segment
// may have only 1/segmentsPerReplica of the replica's current or expected size, whichever is larger. The expected size is the
// replica's share of the disk, or the value of ExpectSize if that is smaller. SegmentSize is the upper limit in any case.
func (r *Replica) segmentMayHave(bytes int64) bool {
	expected := cmp.Or(r.log.replicaShare.Load(), math.MaxInt64)
	if kib := r.expectedKiB.Load(); kib > 0 {
		expected = min(expected, int64(kib)<<10)
	}
	return bytes <= r.log.cfg.SegmentSize && (bytes <= max(minSegmentSize, expected/segmentsPerReplica) || bytes <= r.Bytes()/segmentsPerReplica)
}
