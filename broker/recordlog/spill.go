package recordlog

import (
	"cmp"
	"errors"
	"io/fs"
	"path"
	"slices"

	"shardstream/broker/recordlog/vfs"
	"shardstream/stream"
)

// errFull aborts the flusher's current work on a full disk. The batches stay in
// memory and in the journal.
var errFull = errors.New("the disk is full")

// errCut means that a cut, a drop or a lost segment interrupted a spill or sync.
var errCut = errors.New("the log was cut")

// spillChunk limits the bytes of one write to a segment, unless a single batch is larger.
const spillChunk = 4 << 20

// spill writes the replica's durable, unspilled batches to segments, and syncs only the segments
// that it seals. It may leave batches that become durable during the call, so that a busy replica
// cannot starve the others. The caller holds segMu.
func (l *Log) spill(r *Replica) error {
	until := r.DurableEnd()
	for {
		if err := l.cutFiles(r); err != nil {
			return l.mustNotFail(err)
		}
		run, settled := r.unspilledDurable()
		if !settled {
			continue // a cut arrived after cutFiles
		}
		if len(run.batches) == 0 || run.batches[0].Base() >= until {
			return nil
		}
		if err := l.writeRun(r, run); err != nil && !errors.Is(err, errCut) {
			return l.mustNotFail(err)
		}
	}
}

// mustNotFail handles the error of a file operation. It returns errFull if disk space or file
// descriptors are short. Any other error stops the log (I15).
func (l *Log) mustNotFail(err error) error {
	if err == nil || errors.Is(err, errFull) {
		return err
	}
	if vfs.IsNoSpace(err) {
		l.setFull(err)
		return errFull
	}
	l.journal.fail(err)
	return err
}

// spillRun holds consecutive batches for one write to a segment.
type spillRun struct {
	batches []stream.Batch
	size    int64
	file    uint64 // oldest journal file that may hold one of the batches
	gen     uint32 // Replica.gen when the run began; a later cut invalidates the run
}

// unspilledDurable returns the next batches to spill. It returns false if
// cutFiles must run again first.
func (r *Replica) unspilledDurable() (run spillRun, settled bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dropped {
		return run, true
	}
	if r.cutPendingLocked() {
		return run, false
	}
	run.gen = r.gen
	for i := r.tailAt(r.spilled); i < len(r.tail); i++ {
		t := r.tail[i]
		n := len(run.batches)
		if t.batch.End() > r.durable || n > 0 && run.size+int64(len(t.batch)) > spillChunk {
			break
		}
		if n > 0 && t.batch.Base() != run.batches[n-1].End() {
			break // batches after a gap go to a new segment
		}
		if n == 0 || t.file < run.file {
			run.file = t.file
		}
		run.batches = append(run.batches, t.batch)
		run.size += int64(len(t.batch))
	}
	return run, true
}

// writeRun appends a run to the replica's last segment or to a new segment.
func (l *Log) writeRun(r *Replica, run spillRun) error {
	s, fresh, err := l.segmentFor(r, run)
	if err != nil {
		return err
	}
	at := roundUp(s.bytes)
	start, from := int64(0), at
	if fresh {
		start, from = pageSize, 0
	}
	buf := l.spillBuffer(int(start + roundUp(run.size)))
	if fresh {
		segmentHeader(buf, r.key, s.base, s.created)
	}
	n := start
	positions := make([]int64, len(run.batches))
	for i, b := range run.batches {
		positions[i] = at + n - start
		n += int64(copy(buf[n:], b))
	}
	clear(buf[n:])
	f, err := l.cache.getFile(r.key, s)
	if err != nil {
		return l.lostSegment(r, s, err)
	}
	defer l.cache.release(f)
	if err := l.writeSegment(f, buf, from); err != nil {
		if fresh && vfs.IsNoSpace(err) {
			// The replica does not list the file, so retention would never delete it.
			l.cache.forget(f.id)
			_ = l.discard(l.segmentPath(r.key, s.base)) // on failure, the next Open deletes the file
		}
		return err
	}
	f.mu.Lock()
	for i, b := range run.batches {
		f.idx.add(b, positions[i])
	}
	f.mu.Unlock()
	last := run.batches[len(run.batches)-1]
	s.end, s.bytes, s.lastMs = last.End(), at+run.size, last.Arrival()
	if !r.wroteRun(s, fresh, run, positions) {
		l.cache.forget(f.id)
		return errCut
	}
	l.counters.spills.Add(1)
	l.addCached(r, last.End())
	return nil
}

// directSpill is the smallest write, in bytes, that bypasses the page cache. Filling new cache pages
// is slower than writing to the disk (see DESIGN.md).
const directSpill = 256 << 10

func (l *Log) writeSegment(f *segFile, buf []byte, at int64) (err error) {
	w := f.file
	if len(buf) >= directSpill {
		if w, err = l.fs.Open(l.segmentPath(f.id.key, f.id.base), vfs.Write|vfs.Direct); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, w.Close()) }()
	}
	_, err = w.WriteAt(buf, at)
	return err
}

// wroteRun records a written run in the replica. If a cut happened during the
// write, it returns false and leaves the written bytes for cutFiles to remove.
func (r *Replica) wroteRun(s segment, fresh bool, run spillRun, positions []int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.gen != run.gen {
		if n := len(r.segs); fresh {
			r.cutAway = append(r.cutAway, cutSegment{base: s.base})
		} else if n > 0 && r.segs[n-1].base == s.base && r.overlong == 0 {
			r.overlong = 1
		}
		return false
	}
	if fresh {
		r.segs = append(r.segs, s)
	} else {
		r.segs[len(r.segs)-1] = s
	}
	if !r.dirty || run.file < r.dirtyFile {
		r.dirtyFile = run.file
	}
	r.dirty = true
	i := 0
	for j := r.tailAt(r.spilled); j < len(r.tail) && i < len(run.batches); j++ {
		for i < len(run.batches) && run.batches[i].Base() < r.tail[j].batch.Base() {
			i++ // a trim removed this batch during the write
		}
		if i < len(run.batches) {
			r.tail[j].pos = positions[i]
			i++
		}
	}
	r.spilledToLocked(s.end)
	return true
}

func (r *Replica) spilledToLocked(to stream.Offset) {
	for i := r.tailAt(r.spilled); i < len(r.tail) && r.tail[i].batch.End() <= to; i++ {
		n := int64(len(r.tail[i].batch))
		r.unspilled -= n
		r.log.unspilled.Add(-n)
	}
	r.spilled = max(r.spilled, to)
}

// segmentFor returns the segment for a run. If the last segment is full, is old, or does not end
// where the run begins, segmentFor seals it and starts a new segment.
func (l *Log) segmentFor(r *Replica, run spillRun) (s segment, fresh bool, err error) {
	l.deleteDropped() // a dropped replica with the same key may still own the directory
	base, arrival := run.batches[0].Base(), run.batches[0].Arrival()
	r.mu.Lock()
	var last segment
	if n := len(r.segs); n > 0 {
		last = r.segs[n-1]
	}
	cut := r.gen != run.gen || r.dropped
	r.mu.Unlock()
	if cut {
		return s, false, errCut
	}
	now := l.cfg.Now().UnixMilli()
	if last.bytes > 0 {
		if !last.sealed && last.end == base && last.bytes+run.size <= l.cfg.SegmentSize && max(now-last.created, last.created-now) < l.cfg.SegmentAge.Milliseconds() {
			return last, false, nil
		}
		if !last.sealed {
			if err := l.seal(r, last, run.gen); err != nil {
				return s, false, err
			}
		}
	}
	s = segment{base: base, end: base, bytes: pageSize, firstMs: arrival, created: now}
	dir := l.replicaDir(r.key)
	for _, d := range []string{path.Dir(dir), dir} {
		if err := l.fs.Mkdir(d); err != nil {
			return s, false, err
		}
		// Sync even if the directory existed: the previous process may have died
		// before it synced the directory.
		l.dirtyDirs[path.Dir(d)] = true
	}
	f, err := l.fs.Open(l.segmentPath(r.key, base), vfs.Create|vfs.Write)
	if err != nil {
		return s, false, err
	}
	// A failed attempt may have left bytes in the file.
	if err = errors.Join(f.Truncate(0), f.Close()); err != nil {
		return s, false, err
	}
	l.cache.forget(segID{r.key, base})
	l.dirtyDirs[dir] = true
	return s, true, nil
}

// seal appends the index to a segment and syncs the file.
func (l *Log) seal(r *Replica, s segment, gen uint32) error {
	f, err := l.cache.get(r.key, s)
	if err != nil {
		return l.lostSegment(r, s, err)
	}
	defer l.cache.release(f)
	f.mu.Lock()
	idx := f.idx.encode()
	f.mu.Unlock()
	at := roundUp(s.bytes)
	if err := f.file.Truncate(at); err != nil {
		return err
	}
	if _, err := f.file.WriteAt(idx, at); err != nil {
		return err
	}
	l.cache.forget(f.id) // the file has the index now
	return l.syncSegment(r, f, gen, true)
}

// lostSegment handles a failure to open the last segment. If the file is missing
// and was fully synced, it seals the segment, reports the damage, and returns
// errCut so that the spill retries with a new file. Otherwise it returns err,
// and the next start recovers unsynced batches from the journal.
func (l *Log) lostSegment(r *Replica, s segment, err error) error {
	r.mu.Lock()
	n := len(r.segs)
	if !errors.Is(err, fs.ErrNotExist) || r.dirty || n == 0 || r.segs[n-1].base != s.base {
		r.mu.Unlock()
		return err
	}
	r.segs[n-1].sealed = true
	r.synced = r.segs[n-1]
	r.mu.Unlock()
	l.foundDamage(r, l.openDamage(r.key, s, err))
	return errCut
}

// syncSegment syncs the replica's last segment, and marks it as sealed on
// request. It returns errCut and leaves the state alone if a cut intervened.
func (l *Log) syncSegment(r *Replica, f *segFile, gen uint32, sealed bool) error {
	if err := f.file.Sync(); err != nil {
		l.journal.fail(err)
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	n := len(r.segs)
	if r.gen != gen || n == 0 || r.segs[n-1].base != f.id.base {
		return errCut
	}
	last := &r.segs[n-1]
	last.sealed = last.sealed || sealed
	r.dirty, r.dirtyFile, r.synced = false, 0, *last
	return nil
}

// spillBuffer returns an aligned buffer that is valid until the next call.
func (l *Log) spillBuffer(size int) []byte {
	if size > 2*spillChunk {
		return alignedBuffer(size) // too large to keep
	}
	if size > len(l.spillBuf) {
		l.spillBuf = alignedBuffer(max(size, 64<<10, min(2*len(l.spillBuf), 2*spillChunk)))
	}
	return l.spillBuf[:size]
}

// cachedRun refers to spilled batches that are still in memory.
type cachedRun struct {
	r    *Replica
	upto stream.Offset
}

func (l *Log) addCached(r *Replica, upto stream.Offset) {
	l.cached = append(l.cached, cachedRun{r, upto})
}

// evict drops spilled batches from memory, oldest first, until the tails fit in
// TailCache. The caller holds segMu.
func (l *Log) evict() {
	n := 0
	for n < len(l.cached) && l.tailBytes.Load() > l.cfg.TailCache {
		c := l.cached[n]
		l.cached[n] = cachedRun{}
		c.r.mu.Lock()
		i := 0
		for i < len(c.r.tail) && c.r.tail[i].batch.End() <= min(c.upto, c.r.spilled) {
			i++
		}
		c.r.dropTailLocked(i)
		c.r.mu.Unlock()
		n++
	}
	if l.cached = l.cached[n:]; len(l.cached) == 0 {
		l.cached = nil
	}
}

// spillLargest spills the largest tails until at most limit bytes are unspilled.
// The caller holds segMu.
func (l *Log) spillLargest(limit int64) error {
	if l.unspilled.Load() <= limit {
		return nil
	}
	type load struct {
		r     *Replica
		bytes int64
	}
	var loads []load
	for _, r := range l.Replicas() {
		r.mu.Lock()
		if r.unspilled > 0 {
			loads = append(loads, load{r, r.unspilled})
		}
		r.mu.Unlock()
	}
	slices.SortStableFunc(loads, func(a, b load) int { return cmp.Compare(b.bytes, a.bytes) })
	for _, x := range loads {
		if l.unspilled.Load() <= limit {
			return nil
		}
		if err := l.spill(x.r); err != nil {
			return err
		}
	}
	return nil
}
