package recordlog

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"time"

	"shardstream/internal/wait"
	"shardstream/stream"
)

// The flusher is the goroutine that frees the memory of appended batches. A put's acknowledgement does not depend on it,
// but Admit holds back new puts if it falls too far behind. A batch in memory is in one of two states:
//   - Unspilled: it is in its replica's unflushed tail, and can't be evicted. When a tail reaches Config.spillAt, the
//     journal's writer adds the replica to spillQueue, and the flusher spills the tail: it writes the durable batches to a
//     segment (spill.go). Checkpoints write tails too.
//   - Cached: a segment or a shared file has it, and Log.cached lists it. It serves reads until evict needs the memory.
//
// As the tails grow, the log is first crowded, so makeRoom also writes tails that are not queued. Next, flushing is behind
// (isFlushBehind), which slows down catch-up. Finally it is urgent (isFlushUrgent), and skips the I/O scheduler's queue.
// A growing journal also causes the last two. See "Admitting background I/O" in DESIGN.md.

// runFlusher does the background work of all replicas. It spills unflushed tails, evicts
// cached batches, and deletes the files of trimmed, cut and dropped records.
func (l *Log) runFlusher(stop <-chan struct{}) {
	tick := time.NewTicker(l.cfg.flushTick)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return
		case <-l.flushNow:
			if l.leastFree() < 2*l.cfg.DiskReserve { // appends lower the figure, but only a measurement notices deletions
				l.measureDisks()
			}
		case <-tick.C:
			l.checkSpace()
			wait.Wake(l.checkNow)
		}
		l.flush()
	}
}

// flush runs one round of the flusher's work.
func (l *Log) flush() {
	if l.journal.err() != nil {
		return
	}
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.deleteDropped()
	if l.truncateAllFiles() != nil {
		return
	}
	for range l.spillsDue() { // replicas queued during this loop wake the flusher again
		if r := l.nextSpill(); r == nil || l.spill(r) != nil {
			break
		}
	}
	_ = l.makeRoom()
	l.evict()
	l.journal.admitWaiting()
	_ = l.deleteTrimmed()
}

// wakeFlusher also lets runCheckpoints check whether a checkpoint is due.
func (l *Log) wakeFlusher() {
	wait.Wake(l.flushNow)
	wait.Wake(l.checkNow)
}

// crowded reports whether makeRoom has work.
func (l *Log) crowded() bool { return l.unspilled.Load() > l.cfg.TailCache/2 }

// makeRoom writes unflushed tails to the disk if they take more than half of TailCache: all small unflushed tails
// together if they are a large part of that, and then the largest unflushed tails.
func (l *Log) makeRoom() error {
	if !l.crowded() {
		return nil
	}
	type load struct {
		r     *Replica
		bytes int64
	}
	var large []load
	var small []*Replica
	var smallBytes int64
	for _, r := range l.Replicas() {
		r.mu.Lock()
		if r.smallLocked() {
			small = append(small, r)
			smallBytes += r.unspilled
		} else if r.unspilled > 0 {
			large = append(large, load{r, r.unspilled})
		}
		r.mu.Unlock()
	}
	// Aim at 3/8 of TailCache, well below the half at which the log is crowded, because this search of all replicas is costly.
	excess := l.unspilled.Load() - l.cfg.TailCache*3/8
	if smallBytes > l.cfg.TailCache/4 {
		if err := l.share(small); err != nil {
			return err
		}
		excess -= smallBytes
	}
	slices.SortStableFunc(large, func(a, b load) int { return cmp.Compare(b.bytes, a.bytes) })
	var largest []*Replica
	for i := 0; i < len(large) && excess > 0; i++ {
		largest = append(largest, large[i].r)
		excess -= large[i].bytes
	}
	return inParallel(parallelSyncs, largest, l.spill)
}

// isFlushBehind reports whether the unflushed tails or the journal have grown well beyond half of their limits, where makeRoom
// and checkpoints begin. Its thresholds lie between that half and those of isFlushUrgent.
func (l *Log) isFlushBehind() bool {
	return l.unspilled.Load() > l.recentBound()*5/8 || l.journal.exceeds(l.cfg.JournalBudget*3/4)
}

// isFlushUrgent reports whether Admit will soon hold back puts, or Close is waiting.
func (l *Log) isFlushUrgent() bool {
	return wait.IsClosed(l.stop) || l.unspilled.Load() > l.recentBound()*3/4 || l.journal.exceeds(l.cfg.JournalBudget*7/8)
}

func (l *Log) queueSpill(r *Replica) {
	l.queueMu.Lock()
	l.spillQueue = append(l.spillQueue, r)
	l.queueMu.Unlock()
	l.wakeFlusher()
}

func (l *Log) spillsDue() int {
	l.queueMu.Lock()
	defer l.queueMu.Unlock()
	return len(l.spillQueue)
}

func (l *Log) nextSpill() *Replica {
	r := l.popSpill()
	if r != nil {
		r.mu.Lock() // not under queueMu, because trim locks r.mu first
		r.queued = false
		r.mu.Unlock()
	}
	return r
}

func (l *Log) popSpill() *Replica {
	l.queueMu.Lock()
	defer l.queueMu.Unlock()
	if len(l.spillQueue) == 0 {
		l.spillQueue = nil
		return nil
	}
	r := l.spillQueue[0]
	l.spillQueue[0] = nil
	l.spillQueue = l.spillQueue[1:]
	return r
}

func (l *Log) queueTrim(r *Replica) {
	l.queueMu.Lock()
	l.trimQueue = append(l.trimQueue, r)
	l.queueMu.Unlock()
	l.wakeFlusher()
}

// deleteDropped deletes the files of replicas whose drop is durable.
func (l *Log) deleteDropped() {
	dropped := l.dropped()
	for _, r := range dropped {
		l.deleteFiles(r)
	}
	if len(dropped) > 0 {
		l.queueMu.Lock()
		l.dropQueue = slices.DeleteFunc(l.dropQueue, func(r *Replica) bool { return r.deleted.Load() })
		l.queueMu.Unlock()
	}
}

// dropped returns the dropped replicas that may still have files, oldest first.
func (l *Log) dropped() []*Replica {
	l.queueMu.Lock()
	defer l.queueMu.Unlock()
	return slices.Clone(l.dropQueue)
}

// deleteFiles deletes the files of a dropped replica, once: a new replica may get the same directory.
func (l *Log) deleteFiles(r *Replica) {
	r.files.Lock()
	defer r.files.Unlock()
	if r.deleted.Load() {
		return
	}
	r.mu.Lock()
	r.dropRecentLocked(len(r.recent))
	segs := r.segs
	r.segs, r.corruption = nil, nil
	r.dirty, r.dirtyFile = false, 0
	r.truncatedAway, r.beforeTruncation = nil, nil
	r.overlong = 0
	r.mu.Unlock()
	for _, s := range own(segs) {
		l.cache.forget(s.id(r.key))
	}
	if err := l.discard(l.replicaDir(r.key)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		_ = l.mustNotFail(err) // on a full disk, the next start deletes the rest
	}
	l.shared.changed.Store(true)
	r.deleted.Store(true)
}

// deleteTrimmed deletes the segments below each replica's log start. It first
// makes the log start durable, so that recovery does not report the missing
// segments as damage. The caller holds flushMu.
func (l *Log) deleteTrimmed() error {
	l.queueMu.Lock()
	queue := l.trimQueue
	l.trimQueue = nil
	l.queueMu.Unlock()
	if len(queue) == 0 {
		return nil
	}
	for _, r := range queue {
		if err := r.logStart(); err != nil {
			return err
		}
	}
	if err := l.journal.barrier(); err != nil {
		return err
	}
	for _, r := range queue {
		l.deleteBelowLogged(r)
	}
	return nil
}

// logStart queues the log start for the journal. It pushes under the lock, so that the journal and
// memory order the trim and a concurrent Restart in the same way.
func (r *Replica) logStart() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dropped || r.start <= r.logged {
		return nil
	}
	_, err := r.log.journal.push(op{key: r.key, typ: entryTrim, base: r.start})
	if err == nil {
		r.logged = r.start
	}
	return err
}

func (l *Log) deleteBelowLogged(r *Replica) {
	r.files.Lock()
	defer r.files.Unlock()
	r.mu.Lock()
	n := 0
	for !r.dropped && n < len(r.segs) && r.segs[n].end <= r.logged {
		n++
	}
	trimmed := r.segs[:n]
	r.segs = slices.Clone(r.segs[n:])
	if len(r.segs) == 0 {
		r.dirty, r.dirtyFile = false, 0
	}
	r.mu.Unlock()
	if len(own(trimmed)) < n {
		l.shared.changed.Store(true)
	}
	for _, s := range own(trimmed) {
		l.cache.forget(s.id(r.key))
		if err := l.discard(l.pathOf(r.key, s)); err != nil {
			l.logger.Error("can't delete a trimmed segment", slog.String("replica", r.key.String()), slog.Any("error", err))
		}
	}
}

// cachedRun refers to the spilled batches of a replica that end at or before upto, and may still be in memory.
type cachedRun struct {
	r    *Replica
	upto stream.Offset
}

func (l *Log) addCached(r *Replica, upto stream.Offset) {
	l.queueMu.Lock()
	defer l.queueMu.Unlock()
	l.cached = append(l.cached, cachedRun{r, upto})
}

// evict drops spilled batches from memory, oldest first, until the recent batches fit in TailCache. It also
// forgets the runs whose batches a trim, cut or drop has removed. The caller holds flushMu.
func (l *Log) evict() {
	l.queueMu.Lock()
	cached := l.cached
	l.queueMu.Unlock()
	n := 0
	for n < len(cached) && cached[n].evict() {
		n++
	}
	// The loop stops at the first run that stays in memory, which it can do indefinitely. Empty runs would pile up behind it,
	// so remove those whenever the list has doubled in length.
	kept := cached[n:]
	l.fewestCached = min(l.fewestCached, len(kept))
	if len(kept) > 2*l.fewestCached {
		kept = slices.DeleteFunc(slices.Clone(kept), cachedRun.isEmpty)
		l.fewestCached = len(kept)
	}
	l.queueMu.Lock()
	defer l.queueMu.Unlock()
	// addCached may have appended runs meanwhile. Put the kept runs directly before those, and drop the front of the list.
	if gone := len(cached) - len(kept); gone > n {
		n = gone
		copy(l.cached[n:], kept)
	}
	clear(l.cached[:n])
	l.cached = l.cached[n:]
}

func (c cachedRun) isEmpty() bool {
	c.r.mu.Lock()
	defer c.r.mu.Unlock()
	return c.r.recentAt(min(c.upto, c.r.spilled)) == 0
}

// evict drops the run's batches from memory, and reports whether the run is gone. It keeps them while all batches fit in
// TailCache.
func (c cachedRun) evict() bool {
	r := c.r
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.recentAt(min(c.upto, r.spilled))
	if n > 0 && r.log.recentBytes.Load() <= r.log.cfg.TailCache {
		return false
	}
	r.dropRecentLocked(n)
	return true
}
