package recordlog

import (
	"math"
	"sort"

	"shardstream/stream"
)

// assumedRecordSize is the least size that Span assumes for records that the log does not have.
const assumedRecordSize = 1 << 10

// Span returns the offset, at most limit, up to which the records from an offset on have about
// maxBytes, and their estimated stored size. The span has at least one record. Span does not read the disk:
// it assumes that the records of a segment have equal sizes.
func (r *Replica) Span(from, limit stream.Offset, maxBytes int64) (end stream.Offset, bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.spanLocked(from, limit, float64(maxBytes), nil)
}

// UncompressedSpan is like Span, but counts the bytes that the records would have without compression. For
// records from before the start, call Sample first.
func (r *Replica) UncompressedSpan(from, limit stream.Offset, maxBytes int64) (end stream.Offset, bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.spanLocked(from, limit, float64(maxBytes), r.tallies)
}

func (r *Replica) spanLocked(from, limit stream.Offset, maxBytes float64, savings compressionTallies) (stream.Offset, int64) {
	end, bytes := from, 0.0
	// extend adds the records below an offset, and reports whether the span has room for more.
	extend := func(to stream.Offset, stored float64) bool {
		for to = min(to, limit); end < to && bytes < maxBytes; {
			saved, until := savings.savedAt(end)
			n := min(min(to, until)-end, stream.Offset(math.Ceil((maxBytes-bytes)/(stored+saved))))
			end, bytes = end+n, bytes+float64(n)*(stored+saved)
		}
		return end < limit && bytes < maxBytes
	}
	average := func(bytes int64, records stream.Offset) float64 {
		return max(1, float64(bytes)/float64(max(1, records)))
	}
	spilled, first := r.start, average(r.unspilled, r.end-r.start)
	if n := len(r.segs); n > 0 {
		spilled, first = r.segs[n-1].end, average(r.segs[0].size(), r.segs[0].end-r.segs[0].base)
	}
	more := extend(r.start, max(first, assumedRecordSize))
	for i := sort.Search(len(r.segs), func(i int) bool { return r.segs[i].end > end }); more && i < len(r.segs); i++ {
		s := &r.segs[i]
		more = extend(s.end, average(s.size(), s.end-s.base))
	}
	if more {
		extend(limit, average(r.unspilled, r.end-min(spilled, r.end)))
	}
	return end, int64(math.Round(bytes))
}

// A Period is the size of the records that arrived between two times, in Unix ms.
type Period struct{ FirstMs, LastMs, Bytes int64 }

// AppendPeriods appends a Period for each of the replica's segments, and one for its records that are only in memory.
func (r *Replica) AppendPeriods(periods []Period) []Period {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.segs {
		if s := &r.segs[i]; s.end > r.start {
			periods = append(periods, Period{min(max(s.firstMs, r.startMs), s.lastMs), s.lastMs, s.sizeFrom(r.start)})
		}
	}
	if i := r.recentAt(r.spilled); i < len(r.recent) {
		periods = append(periods, Period{r.recent[i].batch.Arrival(), r.lastMs, r.unspilled})
	}
	return periods
}

// BytesFrom returns the stored size of the batches from an offset on. Unlike Span, it finds the offset in its segment, so
// records of different sizes do not mislead it. It omits what it can't read of that segment.
func (r *Replica) BytesFrom(o stream.Offset) (bytes int64) {
	var partial segment
	r.mu.Lock()
	for _, s := range r.segs {
		if s.base >= o {
			bytes += s.size()
		} else if s.end > o {
			partial = s
		}
	}
	for _, b := range r.recent[r.recentAt(max(o, r.spilled)):] {
		bytes += int64(len(b.batch))
	}
	r.mu.Unlock()
	if partial.end == 0 {
		return bytes
	}
	f, err := r.log.cache.get(r.key, partial)
	if err != nil {
		return bytes
	}
	defer r.log.cache.release(f)
	sc := newScanner(f.file, r.key, partial)
	sc.chunk, sc.reuse = indexEvery, true
	f.seek(sc, partial, atOrBefore(o))
	for step := sc.step(); step.batch != nil; step = sc.step() {
		if step.batch.End() > o {
			return bytes + partial.bytes - step.pos
		}
	}
	return bytes
}
