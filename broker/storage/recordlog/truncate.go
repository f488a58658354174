package recordlog

import (
	"errors"
	"io/fs"
	"slices"
	"sort"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// A cut removes all batches from an offset on. The cut updates memory and queues its journal entry
// under one lock, so appends can follow at once. truncateFiles adjusts the segment files later, before
// the next write to them.
//
// If the cut falls among batches that are only on disk, locateTruncation must first find the cut's position
// in the file. Until then, a checkpoint records the replica's state before the cut, and keeps the
// journal files that this state and the cut need.

// removedSegment is a segment that a cut has removed but whose file still exists.
type removedSegment struct {
	id  segID
	gen uint32 // truncateFiles deletes the file when this generation is durable
}

// TruncateAsync removes all batches from an offset on. End moves at once, so appends
// may follow. TruncateAsync calls done, as Append does, when the cut is durable. The
// caller must check that the cut is allowed (I7).
//
// The offset must be the log start or the end of a batch. TruncateAsync does not read the disk to check
// the offset. If the cut falls inside a batch that is only on disk, the rest of that batch becomes
// damage.
//
// Kinds: Invalid (outside [Start, End], or inside a batch), NotFound (dropped),
// Unavailable, Internal.
func (r *Replica) TruncateAsync(to stream.Offset, done func(error)) error {
	const where = "recordlog.Cut"
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dropped {
		return stream.Errorf(stream.NotFound, where, "replica %s is dropped", r.key)
	}
	if to < r.start || to > r.end {
		return stream.Errorf(stream.Invalid, where, "%d is outside of the log [%d,%d)", to, r.start, r.end)
	}
	if to == r.end {
		_, err := r.log.journal.push(op{done: done})
		return err
	}
	at, ok := r.truncationPointLocked(to)
	if !ok {
		return stream.Errorf(stream.Invalid, where, "%d is not the end of a batch", to)
	}
	before := r.beforeTruncation
	if at.inFile && before == nil {
		m := r.metaLocked()
		before = &m
	}
	// Push under the lock, so that the journal and memory order the cut and
	// concurrent appends in the same way.
	file, err := r.log.journal.push(r.truncationOpLocked(entryTruncate, to, done))
	if err != nil {
		return err
	}
	if at.inFile && r.beforeTruncation == nil {
		// The saved state needs its unsynced batches from the journal, even if a running flush syncs them.
		if pin := r.pinLocked(); pin != 0 {
			file = min(file, pin)
		}
		r.beforeTruncation, r.truncateFile = before, file
	}
	r.truncateLocked(to, at)
	return nil
}

// Restart empties the replica and makes it begin at the given offset. A follower restarts its
// replica if its log ends below the leader's log start. Start, End and DurableEnd move at once.
// Restart calls done, as Append does, when the change is durable.
//
// Kinds: NotFound (dropped), Unavailable, Internal.
func (r *Replica) Restart(at stream.Offset, done func(error)) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dropped {
		return stream.Errorf(stream.NotFound, "recordlog.Restart", "replica %s is dropped", r.key)
	}
	if _, err := r.log.journal.push(r.truncationOpLocked(entryRestart, at, done)); err != nil {
		return err
	}
	r.gen++
	r.dropRecentLocked(len(r.recent))
	r.truncatedAwayLocked(r.segs)
	r.segs, r.synced = nil, segment{}
	r.dirty, r.dirtyFile = false, 0
	r.overlong, r.beforeTruncation = 0, nil
	r.start, r.logged = at, at
	r.end, r.durable = at, at
	r.spilled, r.hw = at, at
	r.startMs = 0
	r.lastMs, r.lastMsUnsure = 0, false
	r.epochs = nil
	r.holes, r.corruption = nil, nil
	return nil
}

// truncationOpLocked returns the journal op for a cut or a Restart. Call truncationOpLocked before incrementing
// r.gen.
func (r *Replica) truncationOpLocked(typ entryType, to stream.Offset, done func(error)) op {
	gen := r.gen + 1
	return op{key: r.key, typ: typ, base: to, done: func(err error) {
		if err == nil {
			r.truncationDurable(gen, to)
		}
		done(err)
	}}
}

// truncationDurable records that a cut is durable, and asks the flusher to adjust the
// files. It runs in the writer's goroutine.
func (r *Replica) truncationDurable(gen uint32, to stream.Offset) {
	r.mu.Lock()
	r.durableGen, r.lastTruncation = gen, r.log.journal.frame
	if r.gen == gen {
		r.durable = max(r.durable, to)
	}
	queue := len(r.truncatedAway) > 0 || r.overlong != 0 || r.beforeTruncation != nil
	r.mu.Unlock()
	if queue {
		l := r.log
		l.queueMu.Lock()
		l.truncationQueue = append(l.truncationQueue, r)
		l.queueMu.Unlock()
		l.wakeFlusher()
	}
}

// truncationPoint describes the last batch that a cut keeps.
type truncationPoint struct {
	arrival int64 // arrival time of the batch; 0 if the cut keeps no batch
	bytes   int64 // end position of the batch in its segment, if spilled
	unsure  bool  // the arrival time is unknown
	inFile  bool  // only the segment file can show the end position
}

// truncationPointLocked looks up the batch that ends at the offset. It returns false if
// memory shows that the offset is not a batch boundary.
func (r *Replica) truncationPointLocked(to stream.Offset) (at truncationPoint, ok bool) {
	n := sort.Search(len(r.recent), func(i int) bool { return r.recent[i].end >= to })
	inRecent := n < len(r.recent) && r.recent[n].base < to
	if inRecent {
		t := &r.recent[n]
		if t.end != to {
			return at, false
		}
		at.arrival = t.batch.Arrival()
		if t.pos > 0 {
			at.bytes = t.pos + int64(len(t.batch))
		}
	}
	i := sort.Search(len(r.segs), func(i int) bool { return r.segs[i].end >= to })
	switch {
	case i < len(r.segs) && r.segs[i].base < to:
		s := r.segs[i]
		// The segment's description has the position, unless an earlier cut into the last segment has yet to be located.
		if s.end == to && (r.beforeTruncation == nil || i < len(r.segs)-1) {
			return truncationPoint{arrival: s.lastMs, bytes: s.bytes}, true
		}
		if at.bytes == 0 {
			at.unsure, at.inFile = !inRecent, true
		}
		return at, true
	case inRecent:
		return at, true
	}
	// No batch in memory or in a segment has the record before the offset. The cut is valid only at a known boundary.
	hole := slices.ContainsFunc(r.holes, func(h stream.OffsetRange) bool { return h.End == to })
	lost := slices.ContainsFunc(r.corruption, func(d Corruption) bool { return d.Range.End == to })
	endsSegment := i > 0 && r.segs[i-1].end == to
	return at, to <= r.start || hole || lost || endsSegment
}

// truncateLocked applies a cut to the replica's state in memory.
func (r *Replica) truncateLocked(to stream.Offset, at truncationPoint) {
	r.gen++
	r.end = to
	r.durable = min(r.durable, to)
	r.hw = min(r.hw, to)
	r.lastMsUnsure = at.unsure
	if !at.unsure {
		r.lastMs = at.arrival
	}
	if r.start == to {
		r.startMs = 0
	}
	n := r.recentAt(to)
	r.uncountLocked(r.recent[n:])
	clear(r.recent[n:])
	r.recent = r.recent[:n:n]
	r.spilled = min(r.spilled, to)
	for len(r.epochs) > 0 && r.epochs[len(r.epochs)-1].First >= to {
		r.epochs = r.epochs[:len(r.epochs)-1]
	}
	r.holes, r.corruption = truncateRanges(r.holes, r.corruption, to)
	r.truncateSegmentsLocked(to, at)
}

// truncateSegmentsLocked removes the segments after a cut from the list, and shortens the last
// remaining one. It notes what truncateFiles must later do to their files.
func (r *Replica) truncateSegmentsLocked(to stream.Offset, at truncationPoint) {
	r.segs = slices.Clone(r.segs)
	last := len(r.segs)
	for last > 0 && r.segs[last-1].base >= to {
		last--
	}
	removed := r.segs[last:]
	r.truncatedAwayLocked(removed)
	r.segs = r.segs[:last]
	if len(own(removed)) > 0 {
		r.dirty, r.dirtyFile = false, 0
		r.overlong, r.synced = 0, segment{}
		if last > 0 {
			r.synced = r.segs[last-1]
		}
	}
	if len(removed) > 0 && !at.inFile {
		r.beforeTruncation = nil // this cut removed the segment that locateTruncation had to search
	}
	if last == 0 || r.segs[last-1].end <= to {
		return
	}
	s := &r.segs[last-1]
	s.end, s.sealed = to, false
	if !at.inFile {
		s.endAt(fileEnd{bytes: at.bytes, arrival: at.arrival})
	}
	if s.shared != 0 {
		return // the rest of a piece stays in the file, unused
	}
	r.overlong = r.gen
	// All batches that remain in the segment were synced.
	if !r.dirty || r.synced.end >= to {
		r.synced = *s
		r.dirty, r.dirtyFile = false, 0
	}
}

func (r *Replica) truncatedAwayLocked(segs []segment) {
	r.log.shared.changed.Store(true)
	for _, s := range own(segs) {
		r.truncatedAway = append(r.truncatedAway, removedSegment{s.id(r.key), r.gen})
	}
}

// truncateRanges returns the parts of holes and corrupt ranges that lie below an offset.
func truncateRanges(holes []stream.OffsetRange, corruption []Corruption, to stream.Offset) ([]stream.OffsetRange, []Corruption) {
	var keptHoles []stream.OffsetRange
	for _, h := range holes {
		h.End = min(h.End, to)
		if h.Start < h.End {
			keptHoles = append(keptHoles, h)
		}
	}
	var keptCorruption []Corruption
	for _, d := range corruption {
		d.Range.End = min(d.Range.End, to)
		if d.Range.Start < d.Range.End {
			keptCorruption = append(keptCorruption, d)
		}
	}
	return keptHoles, keptCorruption
}

// endInFile finds the segment's last batch that ends at or before an offset. exact means that the batch, or a hole after
// it, ends at the offset.
func (l *Log) endInFile(key stream.ReplicaKey, s segment, to stream.Offset) (end fileEnd, exact bool, _ error) {
	f, err := l.cache.get(key, s)
	if err != nil {
		return end, false, err
	}
	defer l.cache.release(f)
	sc := newScanner(f.file, key, s)
	sc.reuse = true
	f.seek(sc, s, func(e indexEntry) bool { return e.offset < to })
	end = fileEnd{bytes: sc.pos, arrival: s.firstMs}
	for {
		step := sc.step()
		b := step.batch
		if b == nil || b.End() > to {
			// The end of a hole is also a valid place to cut.
			exact = b != nil && b.Base() == to && step.lost.End == to
			if !exact && sc.bad != nil {
				return end, false, sc.bad // the caller would truncate batches that may be intact (I27)
			}
			return end, exact, nil
		}
		end = sc.endHere()
		if b.End() == to {
			return end, true, nil
		}
	}
}

// locateTruncation finds the file position at which the last segment ends after a cut.
// It reports unreadable records just before the cut as damage.
func (r *Replica) locateTruncation() error {
	for {
		r.mu.Lock()
		if r.beforeTruncation == nil || len(r.segs) == 0 {
			r.beforeTruncation = nil
			r.mu.Unlock()
			return nil
		}
		s, gen := r.segs[len(r.segs)-1], r.gen
		r.mu.Unlock()
		end, exact, err := r.log.endInFile(r.key, s, s.end)
		missing := errors.Is(err, fs.ErrNotExist)
		if err != nil && !missing {
			return err
		}
		r.mu.Lock()
		n := len(r.segs)
		isSameSegment := n > 0 && r.segs[n-1].base == s.base && r.segs[n-1].id(r.key) == s.id(r.key)
		if r.gen != gen || r.beforeTruncation == nil || !isSameSegment {
			r.mu.Unlock()
			continue // a concurrent cut, trim or locateTruncation changed the state
		}
		last := &r.segs[n-1]
		if missing {
			end = fileEnd{bytes: int64(s.pos), arrival: s.firstMs}
			last.sealed = true // new batches must go to another file
		}
		last.endAt(end)
		if r.synced.base == s.base && r.synced.end == s.end {
			r.synced = *last
		}
		if r.lastMsUnsure {
			r.lastMs, r.lastMsUnsure = end.arrival, false
		}
		r.beforeTruncation = nil
		start := r.start
		r.mu.Unlock()
		if !exact && start < s.end {
			return r.corruptTruncation(s)
		}
		return nil
	}
}

// corruptTruncation scans a segment in which no readable batch ends at the cut, and
// reports the damage.
func (r *Replica) corruptTruncation(s segment) error {
	corruption, _, err := r.log.scrubSegment(r.key, s, func(int64) bool { return true })
	r.log.foundCorruption(r, corruption)
	return err
}

// truncatePendingLocked reports whether truncateFiles must run before the next spill.
func (r *Replica) truncatePendingLocked() bool {
	mustShortenFile := r.overlong != 0 && r.overlong <= r.durableGen
	return r.beforeTruncation != nil || mustShortenFile ||
		slices.ContainsFunc(r.truncatedAway, func(d removedSegment) bool { return d.gen <= r.durableGen })
}

// truncateFiles deletes and truncates segment files to match the durable cuts. It
// must run before any write to the replica's segments. The caller holds r.files.
func (l *Log) truncateFiles(r *Replica) error {
	if err := r.locateTruncation(); err != nil {
		return err
	}
	r.mu.Lock()
	if (len(r.truncatedAway) == 0 && r.overlong == 0) || r.dropped {
		r.mu.Unlock()
		return nil
	}
	durable := r.durableGen
	var removed []segID
	r.truncatedAway = slices.DeleteFunc(r.truncatedAway, func(d removedSegment) bool {
		// Keep the file until its cut is durable.
		if d.gen <= durable {
			removed = append(removed, d.id)
			return true
		}
		return false
	})
	if len(r.truncatedAway) == 0 {
		r.truncatedAway = nil
	}
	if r.lastOwnLocked() == nil {
		r.overlong = 0 // a trim removed the segment
	}
	var last *segment
	overlong := r.overlong
	if overlong != 0 && overlong <= durable && r.beforeTruncation == nil {
		s := *r.lastOwnLocked()
		last = &s
	}
	r.mu.Unlock()
	// Change each file before evicting it from the cache. Otherwise a reader could
	// cache the old contents again.
	for _, id := range removed {
		if err := l.discard(id.path(l.cfg.Dir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		l.cache.forget(id)
	}
	if last == nil {
		return nil
	}
	f, err := l.fs.Open(l.pathOf(r.key, *last), vfs.Write)
	if err == nil {
		err = errors.Join(f.Truncate(last.bytes), f.Close())
		l.cache.forget(last.id(r.key))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the next write reports a missing file
		return err // the file is still too long, so nothing may be written to it
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.overlong == overlong { // a newer cut needs its own truncation
		r.overlong = 0
	}
	return nil
}

// truncateAllFiles runs truncateFiles for each replica in truncationQueue.
func (l *Log) truncateAllFiles() error {
	l.queueMu.Lock()
	queue := l.truncationQueue
	l.truncationQueue = nil
	l.queueMu.Unlock()
	for _, r := range queue {
		r.files.Lock()
		err := l.truncateFiles(r)
		r.files.Unlock()
		if err != nil {
			return l.mustNotFail(err)
		}
	}
	return nil
}
