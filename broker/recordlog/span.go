package recordlog

import (
	"sort"

	"shardstream/stream"
)

// assumedRecordSize is the least size that Span assumes for records that the log does not have.
const assumedRecordSize = 1 << 10

// Span returns the offset, at most limit, up to which the records from an offset on have about
// maxBytes, and their estimated size. The span has at least one record. Span does not read the disk:
// it assumes that the records of a segment have equal sizes.
func (r *Replica) Span(from, limit stream.Offset, maxBytes int64) (end stream.Offset, bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	end = from
	// extend adds the records below an offset, and reports whether the span has room for more.
	extend := func(to stream.Offset, recordSize int64) bool {
		if to = min(to, limit); to > end {
			n := min(int64(to-end), (maxBytes-bytes+recordSize-1)/recordSize)
			end, bytes = end+stream.Offset(n), bytes+n*recordSize
		}
		return end < limit && bytes < maxBytes
	}
	average := func(bytes int64, records stream.Offset) int64 { return max(1, bytes/max(1, int64(records))) }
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
	return end, bytes
}
