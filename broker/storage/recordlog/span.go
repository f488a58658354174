package recordlog

import (
	"math"
	"sort"

	"shardstream/stream"
)

// This file estimates the bytes of a range of offsets, and the reverse, without reading the records.

// assumedRecordSize is the least size that Span assumes for records that the log does not have.
const assumedRecordSize = 1 << 10

// Unlimited is more bytes than any log has.
const Unlimited = 1 << 60

// A measure is a way to count the bytes of records.
type measure int

const (
	onDisk       measure = iota // as the files have them
	asBatches                   // as readers get them, which is the same on all replicas
	uncompressed                // as batches without any compression
	asPut                       // their data and partition keys
)

// of returns a segment's bytes, before the correction from the replica's tallies.
func (m measure) of(s *segment) int64 {
	if m == onDisk {
		return s.size()
	}
	return int64(s.batchBytes)
}

// Span returns the offset, at most limit, up to which the records from an offset on have about
// maxBytes, and their estimated stored size. The span has at least one record. Span does not read the disk:
// it assumes that the records of a segment have equal sizes.
func (r *Replica) Span(from, limit stream.Offset, maxBytes int64) (end stream.Offset, bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.spanLocked(from, limit, float64(maxBytes), onDisk)
}

// UncompressedSpan is like Span, but counts the bytes that the records would have without compression. For
// records from before the process started, call Sample first.
func (r *Replica) UncompressedSpan(from, limit stream.Offset, maxBytes int64) (end stream.Offset, bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.spanLocked(from, limit, float64(maxBytes), uncompressed)
}

// BlockSavings estimates how much larger the records [from, to) would be on the disk without blocks.
func (r *Replica) BlockSavings(from, to stream.Offset) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, stored := r.spanLocked(from, to, Unlimited, onDisk)
	_, plain := r.spanLocked(from, to, Unlimited, asBatches)
	return max(0, plain-stored)
}

// PutBytes estimates the size of the data and the partition keys of the records [from, to). Call Sample first.
func (r *Replica) PutBytes(from, to stream.Offset) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, bytes := r.spanLocked(from, to, Unlimited, asPut)
	return bytes
}

// spanLocked walks through three regions, each with its own average record size: the offsets before the log's start, the
// segments, and the unflushed tail. It stops at limit, or as soon as it has counted maxBytes.
func (r *Replica) spanLocked(from, limit stream.Offset, maxBytes float64, m measure) (stream.Offset, int64) {
	end, bytes := from, 0.0
	// extend adds the records below an offset, with stored bytes each, and reports whether the span has room for more.
	extend := func(to stream.Offset, stored float64) bool {
		for to = min(to, limit); end < to && bytes < maxBytes; {
			correction, until := r.tallies.correctionAt(end, m)
			each := max(1, stored+correction)
			n := min(min(to, until)-end, stream.Offset(math.Ceil((maxBytes-bytes)/each)))
			end, bytes = end+n, bytes+float64(n)*each
		}
		return end < limit && bytes < maxBytes
	}
	average := func(bytes int64, records stream.Offset) float64 {
		return max(1, float64(bytes)/float64(max(1, records)))
	}
	// spilled is where the unflushed tail begins, and first is the average size of the log's oldest records.
	spilled, first := r.start, average(r.unspilled, r.end-r.start)
	if n := len(r.segs); n > 0 {
		spilled, first = r.segs[n-1].end, average(m.of(&r.segs[0]), r.segs[0].end-r.segs[0].base)
	}
	more := extend(r.start, max(first, assumedRecordSize))
	for i := sort.Search(len(r.segs), func(i int) bool { return r.segs[i].end > end }); more && i < len(r.segs); i++ {
		s := &r.segs[i]
		more = extend(s.end, average(m.of(s), s.end-s.base))
	}
	if more {
		extend(limit, average(r.unspilled, r.end-min(spilled, r.end)))
	}
	return end, int64(math.Round(bytes))
}

// A Period is the disk space of the records that arrived between two times, in Unix ms.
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
		bytes := r.unspilled
		if n := len(r.segs); n > 0 { // they will shrink as their predecessors did
			bytes = int64(float64(bytes) / r.segs[n-1].expansion())
		}
		periods = append(periods, Period{r.recent[i].batch.Arrival(), r.lastMs, bytes})
	}
	return periods
}

// BytesFrom returns the size of the batches from an offset on, without the savings of blocks. So it does not depend on whether the
// replica has caught up on compression. Unlike Span, it finds the offset in its segment, so records of different sizes do not
// mislead it. It omits what it can't read of that segment.
func (r *Replica) BytesFrom(o stream.Offset) (bytes int64) {
	var partial segment
	r.mu.Lock()
	for _, s := range r.segs {
		if s.base >= o {
			bytes += int64(s.batchBytes)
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
	f.seekOffset(sc, partial, o)
	for step := sc.step(); step.batch != nil; step = sc.step() {
		if step.batch.End() > o {
			return bytes + sc.batchBytesFromHere(partial)
		}
	}
	return bytes
}
