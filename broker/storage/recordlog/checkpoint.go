package recordlog

import (
	"errors"
	"io/fs"
	"maps"
	"slices"
)

// A checkpoint frees journal files, and checkpointMu allows one at a time. A journal file passes through these states:
//   - Standby: it is prepared, and waits in journal.standbys until the writer needs a new file.
//   - Active: it is the last of journal.files, and the writer appends to it.
//   - Full: the writer has moved on, but recovery would still read it. A replica pins the file while it may need a batch or
//     a truncation from it. In unpin, a checkpoint makes those durable in segments or shared files.
//   - Retired: commit has written a manifest that begins at a later file, so recovery no longer reads it.
//
// Replicas may change during a checkpoint, so a replay can meet entries that the manifest already includes.
// replicaMeta.lastTruncation makes that harmless. See shutdown.go for the checkpoint after Close.

// parallelSyncs is the number of files that a checkpoint, the flusher or the mover works on at a time. The file system
// combines syncs that overlap.
const parallelSyncs = 16

// runCheckpoints runs each checkpoint that is due. Spills continue meanwhile.
func (l *Log) runCheckpoints(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-l.checkNow:
			l.checkpointIfDue()
		}
	}
}

// checkpointIfDue runs a checkpoint for each reason that applies. After a failure, a later call tries again.
func (l *Log) checkpointIfDue() {
	l.checkpointMu.Lock()
	defer l.checkpointMu.Unlock()
	if l.journal.err() != nil {
		return
	}
	// Damage has been accepted or has ended. The old manifest and journal files would make the next start report it again.
	if l.gaveUp.Swap(false) {
		if err := l.checkpoint(0); err != nil {
			l.gaveUp.Store(true)
		}
	}
	// Inherited epochs need only a new manifest, so the journal may keep its whole budget.
	if l.inherited.Swap(false) {
		if err := l.checkpoint(l.cfg.JournalBudget); err != nil {
			l.inherited.Store(true)
		}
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

// checkpoint frees the oldest journal files, until at most keep bytes or only the active file remain.
// It also deletes the shared files that no replica needs. The caller holds checkpointMu.
//
// Files may change while it runs. Recovery copes with such a change as with one after the checkpoint.
func (l *Log) checkpoint(keep int64) error {
	j := l.journal
	defer j.admitWaiting()
	first := j.firstToKeep(keep)
	// After the barrier, all earlier ops are durable. Later ops go to files that
	// this checkpoint keeps.
	if err := j.barrier(); err != nil {
		return err
	}
	l.deleteDropped() // the new manifest no longer mentions the dropped replicas
	if err := l.unpin(first); err != nil {
		return err
	}
	complete := l.shared.current.Load() // the shared files below this one get no more pieces
	m := l.snapshot(first)
	if err := l.syncDirs(); err != nil {
		return err
	}
	// The manifest must describe only durable changes.
	if err := j.barrier(); err != nil {
		return err
	}
	return l.commit(m, complete)
}

// commit writes a manifest, and frees what it does not need: journal files, superseded segments, and shared files below complete.
func (l *Log) commit(m *manifest, complete uint32) error {
	if err := l.spend("journal", func() error { return writeManifest(l.fs, l.journalDir(), m) }); err != nil {
		return l.mustNotFail(err)
	}
	l.counters.checkpoints.Add(1)
	if err := l.journal.retire(m.firstFile); err != nil {
		return l.mustNotFail(err)
	}
	if err := l.deleteShared(m, complete); err != nil {
		return l.mustNotFail(err)
	}
	for _, old := range m.superseded {
		if err := l.deleteSuperseded(old); err != nil {
			return l.mustNotFail(err)
		}
	}
	if l.DiskFull() {
		l.punchShared(m, complete)
	}
	l.removeEmptyFolders(m)
	return nil
}

// unpin makes everything durable elsewhere that replicas need from the journal files below first.
func (l *Log) unpin(first uint64) error {
	free := func(r *Replica) bool { return !r.pinnedBelow(first) }
	pinned := slices.DeleteFunc(slices.Clone(l.Replicas()), free)
	if err := l.share(pinned); err != nil {
		return err
	}
	return inParallel(parallelSyncs, slices.DeleteFunc(pinned, free), func(r *Replica) error {
		for {
			if err := l.flushReplica(r); err != nil && !errors.Is(err, errTruncated) {
				return err
			}
			if free(r) {
				return nil
			}
			// A cut interrupted the flush. Wait until the cut is durable and retry.
			if err := l.journal.barrier(); err != nil {
				return err
			}
		}
	})
}

func (r *Replica) pinnedBelow(first uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	pin := r.pinLocked()
	return pin != 0 && pin < first
}

// syncLater makes the next checkpoint sync a directory. Call it after changing the directory.
func (l *Log) syncLater(dir string) {
	l.queueMu.Lock()
	defer l.queueMu.Unlock()
	l.dirtyDirs[dir] = true
}

// syncDirs syncs the directories of syncLater, except those that were removed since.
func (l *Log) syncDirs() error {
	l.queueMu.Lock()
	dirs := slices.Collect(maps.Keys(l.dirtyDirs))
	clear(l.dirtyDirs)
	l.queueMu.Unlock()
	err := inParallel(parallelSyncs, dirs, func(dir string) error {
		if err := l.fs.SyncDir(dir); !errors.Is(err, fs.ErrNotExist) {
			return l.mustNotFail(err)
		}
		return nil
	})
	if err != nil {
		for _, dir := range dirs {
			l.syncLater(dir)
		}
	}
	return err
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
	m := &manifest{uuid: l.journal.uuid, firstFile: first, superseded: l.supersededNow()}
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
	m.version = l.manifestVersion() // read last, so that it covers each piece and each block
	return m
}

func (l *Log) manifestVersion() uint32 {
	switch {
	case l.compression.allowed.Load():
		return blocksVersion
	case l.shared.allowed.Load():
		return sharedVersion
	}
	return formatVersion
}

// metaLocked returns the replica's entry for a manifest.
func (r *Replica) metaLocked() replicaMeta {
	if r.beforeTruncation != nil {
		return *r.beforeTruncation // recovery replays the cut from the journal
	}
	m := replicaMeta{
		key: r.key, epoch: r.epoch,
		start: r.start, end: r.end, hw: r.hwLocked(),
		startMs: r.startMs, lastMs: r.lastMs,
		lastTruncation: max(r.lastTruncation, r.log.lastLost),
		epochs:         slices.Clone(r.epochs),
		holes:          slices.Clone(r.holes),
		corruption:     slices.Clone(r.corruption),
		segs:           slices.Clone(r.segs),
	}
	m.flushed = r.spilled
	// Describe the last segment as of its latest sync. Recovery takes the unsynced
	// batches from the journal.
	if r.dirty {
		last := &m.segs[len(m.segs)-1]
		m.flushed = max(r.synced.end, last.base, r.start)
		if r.synced.end <= last.base {
			m.segs = m.segs[:len(m.segs)-1]
		} else {
			last.end, last.lastMs = r.synced.end, r.synced.lastMs
			last.bytes, last.batchBytes = r.synced.bytes, r.synced.batchBytes
			last.untried = r.synced.untried
			last.endsInsideBlock = r.synced.endsInsideBlock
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
