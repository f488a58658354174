package recordlog

import (
	"errors"
	"io/fs"
	"math"
	"slices"
	"sync"
	"time"

	"shardstream/broker/storage/recordlog/iosched"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// A spill writes the batches that only the journal and the memory have to their replica's last segment. It first moves
// the replica's pieces of shared files there, because they have earlier offsets. A cut, which is a truncation, can come at
// any time, so each step notes Replica.gen beforehand, and discards its result if gen has changed.

// errFull aborts the flusher's current work on a full disk. The batches stay in
// memory and in the journal.
var errFull = errors.New("the disk is full")

// errTruncated means that a cut, a drop or a lost segment interrupted a spill or sync.
var errTruncated = errors.New("the log was cut")

// spillChunk limits the bytes of one write to a segment, unless a single batch is larger.
const spillChunk = 4 << 20

// spill writes the replica's pieces and its durable, unspilled batches to segments. It does not sync the
// batches from memory, unless it seals their segment. It may leave batches that become durable during
// the call, so that a busy replica cannot starve the others.
func (l *Log) spill(r *Replica) error {
	r.files.Lock()
	err := l.spillFiles(r)
	r.files.Unlock()
	return l.shareIfHeld(r, err)
}

// spillFiles is spill for a caller that holds r.files.
func (l *Log) spillFiles(r *Replica) error {
	until := r.DurableEnd()
	if err := l.movePieces(r, math.MaxUint32); err != nil {
		return err
	}
	for {
		if err := l.truncateFiles(r); err != nil {
			return l.mustNotFail(err)
		}
		r.mu.Lock()
		settled := r.dropped || !r.truncatePendingLocked()
		run := r.unspilledDurableLocked(nil)
		r.mu.Unlock()
		if !settled {
			continue // a cut arrived after truncateFiles
		}
		if len(run.batches) == 0 || run.batches[0].Base() >= until {
			return nil
		}
		if err := l.writeRun(r, run); err != nil && !errors.Is(err, errTruncated) {
			return l.mustNotFail(err)
		}
	}
}

// flushReplica makes all of a replica's durable batches durable in its segments.
func (l *Log) flushReplica(r *Replica) error {
	r.files.Lock()
	err := l.flushFiles(r)
	r.files.Unlock()
	return l.shareIfHeld(r, err)
}

// flushFiles is flushReplica for a caller that holds r.files.
func (l *Log) flushFiles(r *Replica) error {
	if err := l.spillFiles(r); err != nil {
		return err
	}
	r.mu.Lock()
	dirty := r.dirty && !r.dropped
	gen, last := r.gen, r.lastOwnLocked()
	if !dirty {
		r.mu.Unlock()
		return nil
	}
	s := *last
	r.mu.Unlock()
	f, err := l.cache.get(r.key, s)
	if err != nil {
		return l.mustNotFail(err)
	}
	defer l.cache.release(f)
	if err := f.saveHint(s); err != nil {
		return l.mustNotFail(err)
	}
	return l.syncSegment(r, f, gen, false)
}

// mustNotFail handles the error of a file operation. It returns errFull if disk space or file
// descriptors are short. Any other error stops the log (I15).
func (l *Log) mustNotFail(err error) error {
	if err == nil || errors.Is(err, errFull) || errors.Is(err, errHeld) {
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
	file    uint64    // oldest journal file that may hold one of the batches
	gen     uint32    // Replica.gen when the run began; a later cut invalidates the run
	moved   *batchEnd // if the batches come from pieces, the place after the last batch
	// wasCompressed means that the batches come from blocks. Plain, they could need more space than the mover has.
	wasCompressed bool
}

// unspilledDurableLocked returns the next batches to spill. It reuses the memory of list.
func (r *Replica) unspilledDurableLocked(list []stream.Batch) (run spillRun) {
	if r.dropped {
		return run
	}
	run.gen, run.batches = r.gen, list[:0]
	for i := r.recentAt(r.spilled); i < len(r.recent); i++ {
		t := r.recent[i]
		n := len(run.batches)
		overflows := n > 0 && run.size+int64(len(t.batch)) > spillChunk
		if t.end > r.durable || overflows {
			break
		}
		if n > 0 && t.base != run.batches[n-1].End() {
			break // batches after a gap go to a new segment
		}
		if n == 0 || t.file < run.file {
			run.file = t.file
		}
		run.batches = append(run.batches, t.batch)
		run.size += int64(len(t.batch))
	}
	return run
}

// writeRun appends a run to the replica's last segment or to a new segment. It syncs batches from pieces,
// because the journal no longer has them. The caller holds r.files.
func (l *Log) writeRun(r *Replica, run spillRun) error {
	s, fresh, err := l.segmentFor(r, run)
	if err != nil {
		return err
	}
	memory := takeBuffer(int(pageSize + roundUp(run.size)))
	defer memory.release()
	at, header := roundUp(s.bytes), memory.bytes[:0]
	if fresh {
		at, header = 0, memory.bytes[:pageSize]
		segmentHeader(header, r.key, s.base, s.created)
	}
	e := l.encode(header, run.batches, s.batchBytes, run.wasCompressed || l.mayCompress(r))
	f, err := l.cache.get(r.key, s)
	if err != nil {
		return l.lostSegment(r, s, err)
	}
	defer l.cache.release(f)
	if err := l.writeFile(f, e.padded(), at); err != nil {
		if fresh && vfs.IsNoSpace(err) {
			// The replica does not list the file, so retention would never delete it.
			l.cache.forget(f.id)
			_ = l.discard(f.name) // on failure, the next Open deletes the file
		}
		return err
	}
	s.extend(f.segIndex, run.batches, e, at)
	if run.moved != nil {
		if err := f.saveHint(s); vfs.IsNoSpace(err) {
			l.setFull(err) // the hint can wait
		} else if err != nil {
			return err
		}
		if err := l.syncFile(f); err != nil {
			return err
		}
	}
	if !r.wroteRun(s, fresh, run, e.places, at) {
		l.cache.forget(f.id)
		return errTruncated
	}
	l.counters.spills.Add(1)
	if run.moved == nil {
		l.addCached(r, s.end)
	}
	return nil
}

// directSpill is the smallest write, in bytes, that bypasses the page cache. Filling new cache pages is slower than writing to
// the disk, and the kernel would later write them back in bursts that bypass the I/O scheduler.
const directSpill = 64 << 10

func (l *Log) writeFile(f *segFile, buf []byte, at int64) (err error) {
	w := f.file
	if len(buf) >= directSpill {
		if w, err = l.fs.Open(f.name, vfs.Write|vfs.Direct); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, w.Close()) }()
	}
	_, err = l.io.File(w, iosched.Flush).WriteAt(buf, at)
	return err
}

// wroteRun records a run that was written at a file position. If a cut happened during the
// write, it returns false and leaves the written bytes for truncateFiles to remove.
func (r *Replica) wroteRun(s segment, fresh bool, run spillRun, places []place, at int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.gen != run.gen {
		// The run's own bytes are garbage. Generation 0 lets truncateFiles delete a new file at once. For an existing file,
		// overlong = 1 asks for a truncation as soon as any cut is durable.
		if last := r.lastOwnLocked(); fresh {
			r.truncatedAway = append(r.truncatedAway, removedSegment{id: s.id(r.key)})
		} else if last != nil && last.base == s.base && r.overlong == 0 {
			r.overlong = 1
		}
		return false
	}
	if fresh {
		r.segs = slices.Insert(r.segs, len(own(r.segs)), s)
	} else {
		*r.lastOwnLocked() = s
	}
	if run.moved != nil {
		r.synced = s
		r.dropPiecesLocked(*run.moved)
		return true
	}
	if !r.dirty || run.file < r.dirtyFile {
		r.dirtyFile = run.file
	}
	r.dirty = true
	// Note each plain batch's position in the file, so that a cut after that batch need not read the segment.
	i := 0
	for j := r.recentAt(r.spilled); j < len(r.recent) && i < len(run.batches); j++ {
		for i < len(run.batches) && run.batches[i].Base() < r.recent[j].base {
			i++ // a trim removed this batch during the write
		}
		if i < len(run.batches) && !places[i].inBlock {
			r.recent[j].pos = at + int64(places[i].pos)
		}
		i++
	}
	r.spilledToLocked(s.end)
	return true
}

func (r *Replica) spilledToLocked(to stream.Offset) {
	for i := r.recentAt(r.spilled); i < len(r.recent) && r.recent[i].end <= to; i++ {
		n := int64(len(r.recent[i].batch))
		r.unspilled -= n
		r.log.unspilled.Add(-n)
	}
	r.spilled = max(r.spilled, to)
}

// segmentsPerRetention is the number of segments into which a slow replica divides its retention. Expired
// records stay on the disk until their whole segment has expired.
const segmentsPerRetention = 8

// minSegmentAge keeps a replica whose records move to the archive at once from getting a file for each spill.
const minSegmentAge = time.Hour / segmentsPerRetention

// segmentAge returns how long a segment takes batches.
func (r *Replica) segmentAge() time.Duration {
	if retention := time.Duration(r.retention.Load()); retention > 0 {
		return max(minSegmentAge, retention/segmentsPerRetention)
	}
	return r.log.cfg.SegmentAge
}

// segmentFor returns the segment for a run. If the last segment is full, is old, or does not end
// where the run begins, segmentFor seals it and starts a new segment.
func (l *Log) segmentFor(r *Replica, run spillRun) (s segment, fresh bool, err error) {
	base, arrival := run.batches[0].Base(), run.batches[0].Arrival()
	r.mu.Lock()
	var last segment
	if p := r.lastOwnLocked(); p != nil {
		last = *p
	}
	truncated := r.gen != run.gen || r.dropped
	// A replica with the retention UntilTrimmed can go without a trim for years, and would get a file for each SegmentAge. So
	// its segment ages only after a trim has reached it.
	ages := time.Duration(r.retention.Load()) != UntilTrimmed || r.start > last.base
	r.mu.Unlock()
	if truncated {
		return s, false, errTruncated
	}
	now := l.cfg.Now().UnixMilli()
	isOld := ages && max(now-last.created, last.created-now) >= r.segmentAge().Milliseconds()
	if last.bytes > 0 {
		isOpen := !last.sealed && !last.endsInsideBlock
		hasRoom := r.segmentMayHave(last.bytes+run.size) && int64(last.batchBytes)+run.size <= l.cfg.SegmentSize
		if isOpen && hasRoom && last.end == base && !isOld {
			return last, false, nil
		}
		if !last.sealed {
			if err := l.seal(r, last, run.gen); err != nil {
				return s, false, err
			}
		}
	}
	s = segment{base: base, end: base, pos: pageSize, bytes: pageSize, firstMs: arrival, created: now}
	for _, old := range l.dropped() {
		if old == r {
			return s, false, errTruncated
		}
		if old.key == r.key {
			l.deleteFiles(old) // it may still own the directory
		}
	}
	if err := l.makeFolder(l.replicaDir(r.key)); err != nil {
		return s, false, err
	}
	f, err := l.createSegmentFile(s.id(r.key), 0)
	if err != nil {
		return s, false, err
	}
	return s, true, f.Close()
}

// seal appends the index to a segment and syncs the file.
func (l *Log) seal(r *Replica, s segment, gen uint32) error {
	f, err := l.cache.get(r.key, s)
	if err != nil {
		return l.lostSegment(r, s, err)
	}
	defer l.cache.release(f)
	idx := f.entries(s).encode()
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
// errTruncated so that the spill retries with a new file. Otherwise it returns err,
// and the next start recovers unsynced batches from the journal.
func (l *Log) lostSegment(r *Replica, s segment, err error) error {
	r.mu.Lock()
	last := r.lastOwnLocked()
	if !errors.Is(err, fs.ErrNotExist) || r.dirty || last == nil || last.base != s.base {
		r.mu.Unlock()
		return err
	}
	last.sealed = true
	r.synced = *last
	r.mu.Unlock()
	l.foundCorruption(r, l.openCorruption(r.key, s, err))
	return errTruncated
}

// syncSegment syncs the replica's last segment, and marks it as sealed on
// request. It returns errTruncated and leaves the state alone if a cut intervened.
func (l *Log) syncSegment(r *Replica, f *segFile, gen uint32, sealed bool) error {
	if err := l.syncFile(f); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.lastOwnLocked()
	if r.gen != gen || last == nil || last.base != f.id.base {
		return errTruncated
	}
	last.sealed = last.sealed || sealed
	r.synced = *last
	r.dirty, r.dirtyFile = false, 0
	return nil
}

// syncFile stops the log if the sync fails, even on a full disk (I15).
func (l *Log) syncFile(f *segFile) error {
	err := l.io.File(f.file, iosched.Flush).Sync()
	if err != nil {
		l.journal.fail(err)
	}
	return err
}

// buffer is aligned memory for one read or write.
type buffer struct{ bytes []byte }

var buffers = sync.Pool{New: func() any { return &buffer{} }}

func takeBuffer(size int) *buffer {
	b := buffers.Get().(*buffer)
	if size > cap(b.bytes) {
		b.bytes = alignedBuffer(max(size, 64<<10, min(2*cap(b.bytes), spillChunk+2*pageSize)))
	}
	b.bytes = b.bytes[:size]
	return b
}

func (b *buffer) release() { buffers.Put(b) }
