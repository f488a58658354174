package recordlog

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// runFlusher does the background work of all replicas. It spills tails, evicts
// cached batches, deletes trimmed segments and runs checkpoints.
func (l *Log) runFlusher(stop <-chan struct{}) {
	tick := time.NewTicker(l.cfg.flushTick)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return
		case <-l.flushNow:
		case <-tick.C:
			l.checkSpace()
		}
		l.flush()
	}
}

// flush runs one round of the flusher's work.
func (l *Log) flush() {
	if l.journal.err() != nil {
		return
	}
	l.segMu.Lock()
	defer l.segMu.Unlock()
	defer l.journal.admitWaiting()
	l.deleteDropped()
	if l.cutAllFiles() != nil {
		return
	}
	for range l.spillsDue() { // replicas queued during this loop wake the flusher again
		if r := l.nextSpill(); r == nil || l.spill(r) != nil {
			break
		}
	}
	_ = l.spillLargest(l.cfg.TailCache / 2)
	l.evict()
	if l.deleteTrimmed() != nil {
		return
	}
	if l.gaveUp.Swap(false) && l.checkpoint(0) != nil {
		l.gaveUp.Store(true)
	}
	// The journal's budget can exceed the reserve, so the journal must reuse its files early.
	if len(l.journal.filesNow()) > 2 && l.inReserve.Swap(false) {
		_ = l.checkpoint(0)
	}
	// A checkpoint cannot free the active file, even if that file exceeds the budget.
	if l.journal.liveBytes() > l.cfg.JournalBudget/2 && len(l.journal.filesNow()) > 1 {
		_ = l.checkpoint(l.cfg.JournalBudget / 4)
	}
}

func (l *Log) wakeFlusher() { signal(l.flushNow) }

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

// deleteDropped deletes the files of replicas whose drop is durable. The caller
// holds segMu.
func (l *Log) deleteDropped() {
	l.queueMu.Lock()
	queue := l.dropQueue
	l.dropQueue = nil
	l.queueMu.Unlock()
	for _, r := range queue {
		r.mu.Lock()
		r.dropTailLocked(len(r.tail))
		segs := r.segs
		r.segs, r.dirty, r.dirtyFile, r.damage = nil, false, 0, nil
		r.cutAway, r.overlong, r.beforeCut = nil, 0, nil
		r.mu.Unlock()
		for _, s := range segs {
			l.cache.forget(segID{r.key, s.base})
		}
		delete(l.dirtyDirs, l.replicaDir(r.key))
		if err := l.discard(l.replicaDir(r.key)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			_ = l.mustNotFail(err) // on a full disk, the next start deletes the rest
		}
	}
}

// deleteTrimmed deletes the segments below each replica's log start. It first
// makes the log start durable, so that recovery does not report the missing
// segments as damage. The caller holds segMu.
func (l *Log) deleteTrimmed() error {
	l.queueMu.Lock()
	queue := l.trimQueue
	l.trimQueue = nil
	l.queueMu.Unlock()
	trimmed := map[*Replica][]segment{}
	for _, r := range queue {
		r.mu.Lock()
		n := 0
		for n < len(r.segs) && r.segs[n].end <= r.start {
			n++
		}
		if n > 0 && !r.dropped {
			// Push under the lock, so that the journal and memory order the trim and a
			// concurrent Restart in the same way.
			if _, err := l.journal.push(op{key: r.key, typ: entryTrim, base: r.start}); err != nil {
				r.mu.Unlock()
				return err
			}
			trimmed[r] = append(trimmed[r], r.segs[:n]...)
			if r.segs = slices.Clone(r.segs[n:]); len(r.segs) == 0 {
				r.dirty, r.dirtyFile = false, 0
			}
			r.logged = r.start
		}
		r.mu.Unlock()
	}
	if len(trimmed) == 0 {
		return nil
	}
	if err := l.journal.barrier(); err != nil {
		return err
	}
	for r, segs := range trimmed {
		for _, s := range segs {
			l.cache.forget(segID{r.key, s.base})
			if err := l.discard(l.segmentPath(r.key, s.base)); err != nil {
				l.logger.Error("can't delete a trimmed segment", slog.String("replica", r.key.String()), slog.Any("error", err))
				continue
			}
		}
	}
	return nil
}

// carryBelow is the size in bytes below which a checkpoint may copy a tail to the end of the journal
// instead of spilling it. The copies share one sync, while each segment would need a sync of its
// own.
const carryBelow = 64 << 10

// checkpoint frees the oldest journal files, until at most keep bytes or only
// the active file remain. The caller holds segMu.
func (l *Log) checkpoint(keep int64) error {
	j := l.journal
	first := j.firstToKeep(keep)
	// After the barrier, all earlier ops are durable. Later ops go to files that
	// this checkpoint keeps.
	if err := j.barrier(); err != nil {
		return err
	}
	l.deleteDropped() // the new manifest no longer mentions the dropped replicas
	type pinned struct {
		r     *Replica
		bytes int64
		dirty bool
	}
	var pins []pinned
	for _, r := range l.Replicas() {
		r.mu.Lock()
		if pin := r.pinLocked(); pin != 0 && pin < first {
			pins = append(pins, pinned{r, r.unspilled, r.dirty})
		}
		r.mu.Unlock()
	}
	slices.SortStableFunc(pins, func(a, b pinned) int { return cmp.Compare(a.bytes, b.bytes) })
	carried := int64(0)
	for _, p := range pins {
		if err := l.cutFiles(p.r); err != nil {
			return l.mustNotFail(err)
		}
		if !p.dirty && p.bytes < carryBelow && carried+p.bytes <= l.cfg.JournalBudget/8 {
			n, err := p.r.carry(first)
			if err != nil {
				return err
			}
			carried += n
		}
		for p.r.pinnedBelow(first) {
			if err := l.flushReplica(p.r); err != nil && !errors.Is(err, errCut) {
				return err
			}
			if !p.r.pinnedBelow(first) {
				break
			}
			// A cut interrupted the flush. Wait until the cut is durable and retry.
			if err := j.barrier(); err != nil {
				return err
			}
		}
	}
	for dir := range l.dirtyDirs {
		if err := l.fs.SyncDir(dir); err != nil {
			return l.mustNotFail(err)
		}
		delete(l.dirtyDirs, dir)
	}
	m := l.snapshot(first)
	// The manifest must describe only durable changes.
	if err := j.barrier(); err != nil {
		return err
	}
	if err := writeManifest(l.fs, l.journalDir(), m); err != nil {
		return l.mustNotFail(err)
	}
	l.counters.checkpoints.Add(1)
	return l.mustNotFail(j.retire(m.firstFile))
}

func (r *Replica) pinnedBelow(first uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	pin := r.pinLocked()
	return pin != 0 && pin < first
}

// flushReplica spills and syncs all of a replica's durable batches.
func (l *Log) flushReplica(r *Replica) error {
	if err := l.spill(r); err != nil {
		return err
	}
	r.mu.Lock()
	dirty, gen := r.dirty, r.gen
	var last segment
	if n := len(r.segs); n > 0 {
		last = r.segs[n-1]
	}
	r.mu.Unlock()
	if !dirty {
		return nil
	}
	f, err := l.cache.getFile(r.key, last)
	if err != nil {
		return l.mustNotFail(err)
	}
	defer l.cache.release(f)
	return l.syncSegment(r, f, gen, false)
}

// carry appends unspilled batches to the journal again if their journal file is
// older than first. The next barrier makes the copies durable.
func (r *Replica) carry(first uint64) (bytes int64, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dropped {
		return 0, nil
	}
	file := r.log.journal.active()
	for i := r.tailAt(r.spilled); i < len(r.tail); i++ {
		t := &r.tail[i]
		if t.batch.End() > r.durable {
			break
		}
		if t.file >= first {
			continue
		}
		o := appendOp(r, t.batch, nil)
		o.carry = true
		if _, err := r.log.journal.push(o); err != nil {
			return bytes, err
		}
		t.file = file
		bytes += int64(len(t.batch))
	}
	return bytes, nil
}

// firstToKeep returns the oldest journal file that can stay if the journal must
// fit in keep bytes. The active file always stays.
func (j *journal) firstToKeep(keep int64) uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	i, size := len(j.files)-1, int64(0)
	for i > 0 && size+j.files[i].size+j.files[i-1].size <= keep {
		size += j.files[i].size
		i--
	}
	return j.files[i].seq
}

// snapshot returns a manifest of the current state. Recovery from that manifest
// begins at journal file first.
func (l *Log) snapshot(first uint64) *manifest {
	m := &manifest{uuid: l.journal.uuid, firstFile: first}
	for _, f := range l.journal.filesNow() {
		if f.seq == first {
			m.firstFrame = f.first
		}
	}
	replicas := l.Replicas()
	m.replicas = make([]replicaMeta, 0, len(replicas))
	for _, r := range replicas {
		r.mu.Lock()
		if !r.removed {
			m.replicas = append(m.replicas, r.metaLocked())
		}
		r.mu.Unlock()
	}
	return m
}

func (r *Replica) metaLocked() replicaMeta {
	if r.beforeCut != nil {
		return *r.beforeCut // recovery replays the cut from the journal
	}
	m := replicaMeta{
		key: r.key, hw: r.hwLocked(), epoch: r.epoch, start: r.start, end: r.end, startMs: r.startMs, lastMs: r.lastMs,
		lastCut: max(r.lastCut, r.log.lastLost),
		epochs:  slices.Clone(r.epochs), holes: slices.Clone(r.holes), damage: slices.Clone(r.damage), segs: slices.Clone(r.segs),
	}
	// Describe the last segment as of its latest sync. Recovery takes the unsynced
	// batches from the journal.
	if r.dirty {
		last := &m.segs[len(m.segs)-1]
		if r.synced.end <= last.base {
			m.segs = m.segs[:len(m.segs)-1]
		} else {
			last.end, last.bytes, last.lastMs = r.synced.end, r.synced.bytes, r.synced.lastMs
		}
	}
	m.flushed = r.spilled
	if r.dirty {
		m.flushed = max(r.synced.end, r.start)
		if r.synced.end <= r.segs[len(r.segs)-1].base {
			m.flushed = max(r.segs[len(r.segs)-1].base, r.start)
		}
	}
	m.flushed = min(m.flushed, m.end)
	return m
}

func (j *journal) filesNow() []journalFile {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.files)
}

// toTrash moves a file or directory to trash/, because the log must not delete it (I16). If shards/
// is on another disk, toTrash uses shards/trash/.
func (l *Log) toTrash(name, as string) error {
	err := l.moveBelow(l.cfg.Dir, name, as)
	if errors.Is(err, unix.EXDEV) {
		err = l.moveBelow(path.Join(l.cfg.Dir, "shards"), name, as)
	}
	return err
}

// moveBelow moves a file or directory into dir/trash/, under an unused name.
func (l *Log) moveBelow(dir, name, as string) error {
	trash := path.Join(dir, "trash")
	if err := l.fs.Mkdir(trash); err != nil {
		return err
	}
	// Sync even if trash/ existed: an earlier sync may have failed on a full disk.
	if err := l.fs.SyncDir(dir); err != nil {
		return err
	}
	to := path.Join(trash, as)
	for n := 1; ; n++ {
		if _, err := l.fs.Stat(to); err != nil {
			break
		}
		to = path.Join(trash, as+"-"+strconv.Itoa(n))
	}
	if err := l.fs.Rename(name, to); err != nil {
		return err
	}
	l.logger.Warn("moved files that the record log no longer uses to trash", slog.String("from", name), slog.String("to", to))
	return l.syncTrash(name)
}

// syncTrash makes the move of a file or directory to trash/ durable.
func (l *Log) syncTrash(name string) error {
	for _, dir := range []string{path.Join(l.cfg.Dir, "trash"), path.Join(l.cfg.Dir, "shards", "trash"), path.Dir(name)} {
		if err := l.fs.SyncDir(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
