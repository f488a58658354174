package recordlog

import (
	"errors"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/internal/wait"
	"shardstream/stream"
)

// A drop deletes a replica's segments. Copies of its batches stay in the shared files, the journal and the
// standby files, on a quiet node for ever. After a purge, the mover replaces all these files. It overwrites
// nothing, because a torn write could damage the batches of other replicas.

// purgeName is an empty file in journal/. While it exists, files may have purged records.
const purgeName = "PURGE"

const (
	// purgeTicks is the least number of the mover's ticks between a purge and the erasure, so that
	// a series of deletions shares one erasure.
	purgeTicks = 5
	// purgePause is the pause after an erasure, as a multiple of its duration.
	purgePause = 20
	// purgeGap is the least number of ticks between two erasures. Each erasure costs new journal files,
	// and pads the segments of slow replicas.
	purgeGap = 45
)

// purges is the state of the erasure, in which the mover replaces all files that may have copies of purged batches. An erasure
// is due while asked differs from done.
type purges struct {
	mu    semaphore    // held while a Purge runs, and while the mover removes the file
	asked atomic.Int64 // number of calls of Purge and EraseTrimmed; the file of a previous process counts as one

	hasDropped bool                    // a Purge awaits its erasure; mu guards it
	trimmed    atomic.Pointer[Replica] // of the last EraseTrimmed

	lastFile uint64 // the journal files up to this one must not become standby files; checkpointMu guards it

	// Only the mover uses these fields.
	done   int64 // value of asked before the last erasure
	warned int64 // value of asked at the last warning
	wait   int   // ticks until the next erasure
}

func (l *Log) purgePath() string { return path.Join(l.journalDir(), purgeName) }

// Purge is like Drop, but soon afterwards no file outside trash/ has the replicas' records, also after a crash.
// A lazy log only drops them, because new journal files would make it large.
func (l *Log) Purge(keys []stream.ReplicaKey) error {
	used := func(k stream.ReplicaKey) bool { r := l.Replica(k); return r != nil && r.End() > 0 }
	if l.cfg.Lazy || !slices.ContainsFunc(keys, used) {
		return l.Drop(keys)
	}
	l.purges.mu.Lock()
	defer l.purges.mu.Unlock()
	err := l.spend("journal", func() error {
		f, err := l.fs.Open(l.purgePath(), vfs.Create)
		if err != nil {
			return err
		}
		return f.Close()
	})
	if err == nil {
		err = l.fs.SyncDir(l.journalDir())
	}
	if err := l.mustNotFail(err); err != nil && !errors.Is(err, errFull) { // a full disk needs the drop (I30)
		return err
	}
	l.purges.hasDropped = true
	defer l.purges.asked.Add(1)
	return l.Drop(keys)
}

// resumePurge continues the purge of a previous process.
func (l *Log) resumePurge() {
	l.purges.mu, l.purges.wait = make(semaphore, 1), purgeTicks
	if _, err := l.fs.Stat(l.purgePath()); !errors.Is(err, fs.ErrNotExist) {
		l.purges.hasDropped = true
		l.purges.asked.Add(1)
	}
}

// eraseIfDue erases purged records. The mover calls it at each tick.
func (l *Log) eraseIfDue(stop <-chan struct{}) error {
	p := &l.purges
	asked := p.asked.Load()
	p.wait--
	if asked == p.done { // nothing waits for an erasure
		p.wait = max(p.wait, purgeTicks)
	}
	if p.wait > 0 {
		return nil
	}
	began := time.Now()
	defer func() { p.wait = max(p.wait, purgeTicks, int(purgePause*time.Since(began)/l.cfg.flushTick)) }()
	if err := l.erase(stop); err != nil {
		if p.warned != asked && !errors.Is(err, errStopped) {
			p.warned = asked
			l.logger.Warn("can't erase the records of purged streams yet; will retry", slog.Any("error", err))
		}
		return err
	}
	p.wait = purgeGap
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done = asked
	if p.asked.Load() != asked { // another purge has come meanwhile
		return nil
	}
	// Without a Purge, only EraseTrimmed has asked, and no file purgeName exists.
	if !p.hasDropped {
		l.logger.Info("erased the errors of deleted mappings")
		return nil
	}
	p.hasDropped = false
	l.logger.Info("erased the records of purged streams from the journal and the shared files")
	return l.fs.Remove(l.purgePath()) // if the file stays, the next start erases again
}

// erase replaces each file that can have purged or trimmed batches.
func (l *Log) erase(stop <-chan struct{}) error {
	if l.DiskFull() { // the journal needs its standby files
		return errFull
	}
	if l.needsItsJournal() {
		return errors.New("the journal has corruption that is neither repaired nor given up")
	}
	if err := l.replaceShared(stop); err != nil {
		return err
	}
	if r := l.purges.trimmed.Load(); r != nil {
		if err := l.splitAtStart(r); err != nil {
			return err
		}
	}
	return l.replaceJournal() // its checkpoint deletes the superseded segments
}

// needsItsJournal reports whether an operator could still repair corruption by putting a journal file back. After a
// checkpoint, that would no longer help (I27).
func (l *Log) needsItsJournal() bool {
	return l.recovery.CorruptFrames > 0 && slices.ContainsFunc(l.Corruption(), func(d Corruption) bool { return !d.inSegment() })
}

// replaceShared empties and deletes all shared files. If the disk lacks the room, it takes only the oldest.
func (l *Log) replaceShared(stop <-chan struct{}) error {
	next := l.closeShared()
	old := func() []uint32 {
		return slices.DeleteFunc(l.sharedNumbers(), func(n uint32) bool { return n >= next })
	}
	needed, _, _ := l.countPieces()
	if below := l.movable(old(), needed); below > 0 {
		if err := l.moveAll(below, stop); err != nil {
			return err
		}
	}
	if len(old()) > 0 {
		return errors.New("the disk has too little space to copy the other records of the shared files")
	}
	return nil
}

// replaceJournal continues the journal in a new file, and deletes all files that were ever written before.
func (l *Log) replaceJournal() error {
	l.checkpointMu.Lock()
	defer l.checkpointMu.Unlock()
	j := l.journal
	j.mu.Lock()
	standbys := j.standbys
	j.standbys = nil
	j.mu.Unlock()
	wait.Wake(j.prepare)
	for _, s := range standbys {
		if err := l.fs.Remove(path.Join(l.journalDir(), s.name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return l.mustNotFail(err)
		}
	}
	// These entries drop the zero key, which no replica has, so they only make the writer write two frames. The first one's
	// callback runs on the writer, and may therefore shrink j.size to what is written. The second frame then does not fit, and
	// the writer rolls to a new file.
	last := op{typ: entryDrop, done: func(error) { j.size, l.purges.lastFile = j.pos, j.seq }}
	if err := errors.Join(j.do(last), j.do(op{typ: entryDrop})); err != nil {
		return err
	}
	return l.checkpoint(0)
}
