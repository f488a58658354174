package recordlog

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"math"
	"slices"
	"sort"

	"shardstream/broker/storage/recordlog/block"
	"shardstream/broker/storage/recordlog/iosched"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// Read returns whole batches that end at or before limit. The first batch contains from, or is the
// next batch if from is trimmed or in a hole. The batches fit in maxBytes, except that Read returns
// the first batch whatever its size. Read verifies each batch that comes from the disk (I14). The
// caller must not modify the batches.
//
// Kinds: Corrupt (the batch at from is damaged; Read records the damage),
// Unavailable (the disk can't read it now), NotFound (dropped), Internal.
func (r *Replica) Read(from, limit stream.Offset, maxBytes int) ([]stream.Batch, error) {
	return r.read(readOptions{ctx: context.Background(), class: iosched.Repair}, from, limit, maxBytes)
}

// ReadInto is like Read for consumers, backups and the archive, which yield the disk to repairs. It reads the disk into
// memory from alloc, unless alloc is nil. If ctx ends while it waits for the disk, it returns the batches that it has, or
// fails with Unavailable.
func (r *Replica) ReadInto(ctx context.Context, alloc func(n int) []byte, from, limit stream.Offset, maxBytes int) ([]stream.Batch, error) {
	return r.read(readOptions{ctx: ctx, class: iosched.Replay, alloc: alloc}, from, limit, maxBytes)
}

type readOptions struct {
	ctx   context.Context
	class iosched.Class
	alloc func(n int) []byte // if set, it replaces make
}

func (r *Replica) read(options readOptions, from, limit stream.Offset, maxBytes int) ([]stream.Batch, error) {
	for {
		hole := r.holeAfter(from)
		batches, err := r.readWhole(options, from, min(limit, hole.Start), maxBytes)
		if err != nil || len(batches) > 0 || hole.Start >= limit {
			return batches, err
		}
		from = hole.End
	}
}

// holeAfter returns the first hole that begins after o. Reads must skip a hole
// even if its records are still in memory, because other readers may have
// skipped them already.
func (r *Replica) holeAfter(o stream.Offset) stream.OffsetRange {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, h := range r.holes {
		if h.Start > o {
			return h
		}
	}
	return stream.OffsetRange{Start: ^stream.Offset(0), End: ^stream.Offset(0)}
}

// readWhole is Read for a range in which no hole begins. After a piece, which is short, it continues with the following
// segments, until it meets a gap or a cut, or has no room for the next batch.
func (r *Replica) readWhole(options readOptions, from, limit stream.Offset, maxBytes int) ([]stream.Batch, error) {
	all, piece, gen, err := r.readOne(options, from, limit, maxBytes)
	// The loop ignores errors, because it has batches to return. The next Read reports them.
	for next := all; piece && len(next) > 0; all = append(all, next...) {
		for _, b := range next {
			from, maxBytes = b.End(), maxBytes-len(b)
		}
		if maxBytes <= 0 {
			break
		}
		var nextGen uint32
		next, piece, nextGen, _ = r.readOne(options, from, limit, maxBytes)
		if len(next) == 0 || nextGen != gen || next[0].Base() != from || len(next[0]) > maxBytes {
			break
		}
	}
	return all, err
}

// readOne reads from memory or from one segment. It also returns whether it has read to the end of a
// piece, and the replica's generation.
func (r *Replica) readOne(options readOptions, from, limit stream.Offset, maxBytes int) (_ []stream.Batch, piece bool, gen uint32, _ error) {
	for {
		r.mu.Lock()
		gen = r.gen
		if r.dropped {
			r.mu.Unlock()
			return nil, false, gen, stream.Errorf(stream.NotFound, "recordlog.Read", "replica %s is dropped", r.key)
		}
		from, limit = max(from, r.start), min(limit, r.end)
		from = r.skipHolesLocked(from)
		if d := r.corruptionAtLocked(from); d != nil && from < limit {
			err := d.err() // d points into r.corruption, so it needs the lock
			r.mu.Unlock()
			return nil, false, gen, err
		}
		for i := range r.corruption {
			if s := r.corruption[i].Range.Start; s > from {
				limit = min(limit, s)
			}
		}
		if from >= limit {
			r.mu.Unlock()
			return nil, false, gen, nil
		}
		if len(r.recent) > 0 && (from >= r.recent[0].base || from >= r.spilled) {
			batches := r.readRecentLocked(from, limit, maxBytes)
			r.mu.Unlock()
			return batches, false, gen, nil
		}
		s, ok := r.segmentAtLocked(from)
		truncated := r.beforeTruncation != nil
		r.mu.Unlock()
		if truncated {
			if err := r.locateTruncation(); err != nil {
				return nil, false, gen, stream.Errorf(stream.Unavailable, "recordlog.Read", "%w", err)
			}
			continue
		}
		if !ok {
			return nil, false, gen, nil
		}
		batches, corruption, err := r.log.readSegment(options, r.key, s, max(from, s.base), limit, maxBytes)
		if err == nil && len(corruption) == 0 {
			return batches, s.shared != 0 && len(batches) > 0 && batches[len(batches)-1].End() == s.end, gen, nil
		}
		if !r.unchanged(gen, s) {
			continue // a cut, trim or move ran during the read
		}
		if d := r.log.foundCorruption(r, corruption); d != nil && len(batches) == 0 {
			err = d.err()
		}
		if err != nil {
			return nil, false, gen, err
		}
		if at := (stream.OffsetRange{Start: from, End: from + 1}); len(batches) > 0 || !known(at, corruption, nil) {
			return batches, false, gen, nil
		}
		// The next iteration returns the damage as an error, or skips the range if it is a hole.
	}
}

// unchanged reports whether the replica still has segment s and generation gen.
func (r *Replica) unchanged(gen uint32, s segment) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dropped || r.gen != gen {
		return false
	}
	i, found := sort.Find(len(r.segs), func(i int) int { return cmp.Compare(s.base, r.segs[i].base) })
	return found && r.segs[i].id(r.key) == s.id(r.key)
}

func (r *Replica) readRecentLocked(from, limit stream.Offset, maxBytes int) (batches []stream.Batch) {
	i := r.recentAt(from)
	n, size := i, 0
	for n < len(r.recent) && r.recent[n].end <= limit {
		size += len(r.recent[n].batch)
		if n > i && size > maxBytes {
			break
		}
		n++
	}
	if n == i {
		return nil
	}
	batches = make([]stream.Batch, 0, n-i)
	for ; i < n; i++ {
		batches = append(batches, r.recent[i].batch)
	}
	return batches
}

// segmentAtLocked returns the first segment that ends after o.
func (r *Replica) segmentAtLocked(o stream.Offset) (segment, bool) {
	i := sort.Search(len(r.segs), func(i int) bool { return r.segs[i].end > o })
	if i == len(r.segs) {
		return segment{}, false
	}
	return r.segs[i], true
}

func (r *Replica) skipHolesLocked(o stream.Offset) stream.Offset {
	for _, h := range r.holes {
		if h.Start <= o && o < h.End {
			o = h.End
		}
	}
	return o
}

var errDiskBusy = stream.Errorf(stream.Unavailable, "recordlog.Read", "the broker's disk is too busy to read the records in time")

// readSegment reads batches from one segment. It also returns the damage that it
// finds before the first returned batch. It stops at later damage, which the
// next read reports.
func (l *Log) readSegment(options readOptions, key stream.ReplicaKey, s segment, from, limit stream.Offset, maxBytes int) (batches []stream.Batch, corruption []Corruption, err error) {
	f, err := l.cache.get(key, s)
	if err != nil {
		return nil, l.openCorruption(key, s, err), onlyShortage(err)
	}
	defer l.cache.release(f)
	owner := uint64(key.Shard.Stream)
	sc := newScanner(l.io.FileOf(options.ctx, owner, f.file, options.class), key, s)
	expansion := s.expansion()
	// maxBytes counts decompressed batches, whereas the disk's reads count stored bytes.
	stored := func(batchBytes int) int { return int(float64(batchBytes) / expansion) }
	if options.class == iosched.Replay { // many readers share a busy disk, and each must get something before its timeout
		maxBytes = min(maxBytes, int(expansion*float64(max(2*l.io.Window(), l.io.SliceOf(owner, iosched.Replay)))))
	}
	maxBytes = min(maxBytes, math.MaxInt32)
	// A read of the disk has indexEvery more bytes than the caller wants, because the scan can start that far before from. It
	// has at most 1 MiB in all, because the pools behind alloc round up to a power of two.
	sc.chunk, sc.alloc = min(max(stored(maxBytes), 32<<10), 1<<20-indexEvery)+indexEvery, options.alloc
	// The first and the last block can also have batches that the caller does not get.
	sc.spaceChunk = min(maxBytes+2*block.MaxBatchBytes, int(s.batchBytes)+pageSize, 1<<20)
	sc.reuse = true // until the first batch to return
	f.seekOffset(sc, s, from)
	size := 0
	for {
		if len(batches) > 0 {
			sc.reuse = false
			// Read no further chunk for a batch that the caller has no room for.
			sc.chunk = max(min(sc.chunk, stored(maxBytes-size)), 0)
			if sc.next >= limit || size+sc.peekLength() > maxBytes {
				return batches, corruption, nil
			}
		}
		step := sc.step()
		if sc.isCanceled {
			if len(batches) == 0 {
				return nil, nil, errDiskBusy
			}
			return batches, corruption, nil
		}
		if step.lost.Start < step.lost.End {
			if len(batches) > 0 {
				return batches, nil, nil
			}
			corruption = append(corruption, l.lostIn(key, s, step))
			if step.lost.Start <= from && from < step.lost.End {
				return nil, corruption, nil
			}
		}
		b := step.batch
		if b == nil || b.End() > limit {
			return batches, corruption, nil
		}
		if b.End() <= from {
			continue
		}
		if size += len(b); size > maxBytes && len(batches) > 0 {
			return batches, corruption, nil
		}
		batches = append(batches, b)
	}
}

// onlyShortage returns an Unavailable error if a segment's file did not open for lack of file descriptors or space. It returns
// nil for any other error, which openCorruption reports as damage or as a doubt.
func onlyShortage(err error) error {
	if !vfs.IsNoSpace(err) {
		return nil
	}
	return stream.Errorf(stream.Unavailable, "recordlog.Read", "%w", err)
}

// ignoreMissing returns nil for the error of a missing file, and wraps any other as Internal. err must not be nil.
func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return stream.Errorf(stream.Internal, "recordlog.Read", "%w", err)
}

// Arrival returns the arrival time of the record at o (Unix ms), without reading the disk. Unless
// exact is true, the time is only a lower bound, which can be 0.
func (r *Replica) Arrival(o stream.Offset) (ms int64, exact bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := r.recentAt(o); i < len(r.recent) && r.recent[i].base <= o {
		return r.recent[i].batch.Arrival(), true
	}
	if o == r.start && r.startMs != 0 {
		return r.startMs, true
	}
	if i := sort.Search(len(r.segs), func(i int) bool { return r.segs[i].end > o }); i > 0 {
		ms = r.segs[i-1].lastMs
	}
	return max(ms, r.startMs), false
}

// FindTime returns the first visible offset that arrived at or after ms (Unix
// milliseconds), or End if there is none. It returns the same errors as Read.
func (r *Replica) FindTime(ms int64) (stream.Offset, error) {
	r.mu.Lock()
	start, atStart := r.start, !r.dropped && r.start < r.end && r.startMs >= max(ms, 1)
	r.mu.Unlock()
	if atStart { // each read searches for the retention's cutoff, so avoid the disk if possible
		return start, nil
	}
	o, _, err := r.findTime(ms)
	return o, err
}

// findTime is like FindTime, but also returns the batch's arrival time, or 0. It
// fails if damaged records just before the batch may have arrived at or after
// ms. Otherwise retention would trim those records on all replicas.
func (r *Replica) findTime(ms int64) (stream.Offset, int64, error) {
	o, at, err := r.searchTime(ms)
	if err != nil {
		return 0, 0, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if o > r.start {
		if d := r.corruptionAtLocked(o - 1); d != nil && (d.BeforeMs == 0 || d.BeforeMs >= ms) {
			return 0, 0, d.err()
		}
	}
	return o, at, nil
}

// searchTime is like findTime, but continues past damage. Binary search works because arrival times
// never decrease in a shard (I20).
func (r *Replica) searchTime(ms int64) (stream.Offset, int64, error) {
	for {
		r.mu.Lock()
		if r.dropped {
			r.mu.Unlock()
			return 0, 0, stream.Errorf(stream.NotFound, "recordlog.FindTime", "replica %s is dropped", r.key)
		}
		if r.beforeTruncation != nil {
			r.mu.Unlock()
			if err := r.locateTruncation(); err != nil {
				return 0, 0, stream.Errorf(stream.Unavailable, "recordlog.FindTime", "%w", err)
			}
			continue
		}
		i := sort.Search(len(r.segs), func(i int) bool { return r.segs[i].lastMs >= ms && r.segs[i].end > r.start })
		wholeLogIsRecent := len(r.recent) > 0 && r.recent[0].base <= r.start
		if i == len(r.segs) || wholeLogIsRecent {
			j := sort.Search(len(r.recent), func(j int) bool {
				b := r.recent[j].batch
				return b.Arrival() >= ms && b.End() > r.start
			})
			o, at := r.end, int64(0)
			if j < len(r.recent) {
				o, at = max(r.start, r.recent[j].base), r.recent[j].batch.Arrival()
			}
			r.mu.Unlock()
			return o, at, nil
		}
		s, start, gen := r.segs[i], r.start, r.gen
		r.mu.Unlock()
		o, at, lost, err := r.log.findInSegment(r.key, s, ms, start)
		if !r.unchanged(gen, s) {
			continue
		}
		if d := r.log.foundCorruption(r, lost); d != nil {
			err = d.err()
		}
		if err != nil {
			return 0, 0, err
		}
		return o, at, nil
	}
}

// known reports whether a single one of the corrupt ranges or holes covers all of lost.
func known(lost stream.OffsetRange, corruption []Corruption, holes []stream.OffsetRange) bool {
	for _, d := range corruption {
		holes = append(holes, d.Range)
	}
	return slices.ContainsFunc(holes, func(h stream.OffsetRange) bool { return h.Start <= lost.Start && lost.End <= h.End })
}

// findInSegment finds the segment's first visible batch that arrived at or after
// ms. It also returns the damage that it skipped.
func (l *Log) findInSegment(key stream.ReplicaKey, s segment, ms int64, start stream.Offset) (o stream.Offset, at int64, lost []Corruption, err error) {
	f, err := l.cache.get(key, s)
	if err != nil {
		return s.end, 0, l.openCorruption(key, s, err), onlyShortage(err)
	}
	defer l.cache.release(f)
	sc := newScanner(l.io.File(f.file, iosched.Repair), key, s)
	sc.chunk, sc.reuse = indexEvery, true
	sc.skips = func(b block.Block) bool { return b.LastMs() < ms || b.End() <= start }
	f.seek(sc, s, func(e indexEntry) bool { return e.ms < ms || e.offset <= start })
	for {
		step := sc.step()
		if step.lost.Start < step.lost.End {
			lost = append(lost, l.lostIn(key, s, step))
		}
		b := step.batch
		if b == nil {
			return s.end, 0, lost, nil
		}
		if b.Arrival() >= ms && b.End() > start {
			return max(b.Base(), start), b.Arrival(), lost, nil
		}
	}
}
