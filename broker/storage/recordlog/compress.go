package recordlog

import (
	"errors"
	"io/fs"
	"slices"
	"time"

	"shardstream/broker/storage/recordlog/block"
	"shardstream/broker/storage/recordlog/iosched"
	"shardstream/internal/wait"
	"shardstream/stream"
)

// The compressor is the goroutine that rewrites the segments whose batches were stored plain: by a busy broker, by an
// earlier release, or without the stream's compression. Such batches are untried. It works only while the CPU and the
// disk have time, or the disk is low on space. Its pauses limit it to a quarter of a core.

const (
	// compressTicks is the pause between two rounds, in ticks, and how long an unsealed segment must have had no new records.
	compressTicks = 10
	// compressPause is the pause after a chunk, as a multiple of the time that the chunk took.
	compressPause = 3
	// A segment is rewritten only if it has leastUntried bytes of untried batches, and if those are at least 1/sealedShare of a
	// sealed segment, or 1/activeShare of an unsealed one. The latter needs more, because it may grow and need further
	// rewrites.
	leastUntried = 2 * pageSize
	sealedShare  = 8
	activeShare  = 3
	// probes is the number of blocks by which the compressor judges whether a segment can shrink.
	probes = 4
	// A rewrite is discarded unless it saves more than 1/leastGain of the segment's size.
	leastGain = 16
	// segmentsPerManifest limits the superseded files that wait for a checkpoint, in full segments.
	segmentsPerManifest = 16
	segmentsPerRound    = 1024
)

var errNoGain = errors.New("the segment does not shrink")

func (l *Log) runCompressor(stop <-chan struct{}) {
	for l.rest(stop, compressTicks*l.cfg.flushTick) == nil {
		if l.compression.allowed.Load() && l.journal.err() == nil {
			_ = l.compressDue(stop) // an error has stopped the log, or the next round tries again
		}
	}
}

// rest returns errStopped if the log closes within a time.
func (l *Log) rest(stop <-chan struct{}, d time.Duration) error {
	select {
	case <-stop:
		return errStopped
	case <-time.After(d):
		return nil
	}
}

// mayCatchUp reports whether the compressor may begin a segment now. It is unrelated to a follower's catch-up. A rewrite ends
// with a checkpoint, so none may begin while an operator could still repair the journal.
func (l *Log) mayCatchUp() bool {
	isIdle := l.cfg.HasSpareCPU() && !l.io.IsSaturated() && !l.isFlushBehind()
	return (isIdle || l.IsLowOnSpace()) && !l.needsItsJournal()
}

// compressDue runs one round.
func (l *Log) compressDue(stop <-chan struct{}) (err error) {
	due, piecesAreDue := l.findUntried()
	if piecesAreDue && l.mayCatchUp() {
		l.shared.isDue.Store(true) // the mover compresses what it moves
	}
	var unsaved int64 // bytes of the segments that have changed since the last manifest
	for _, w := range due {
		if wait.IsClosed(stop) || !l.mayCatchUp() {
			break
		}
		if w.old.bytes > l.roomToRewrite() { // it has shrunk since findUntried
			continue
		}
		if err = l.compressSegment(w, stop); err != nil {
			break
		}
		l.measureDisks()
		// The replaced files stay on the disk until a manifest lists their copies. Save one before they take too much space.
		unsaved += w.old.bytes
		if unsaved >= min(segmentsPerManifest*l.cfg.SegmentSize, l.roomToRewrite()/2) {
			unsaved = 0
			if err := l.saveManifest(); err != nil {
				return err
			}
		}
	}
	hasUnsaved := unsaved > 0 || len(l.supersededNow()) > 0
	if !hasUnsaved || wait.IsClosed(stop) || l.needsItsJournal() {
		return err
	}
	l.findUntried() // updates the pending bytes
	return errors.Join(err, l.saveManifest())
}

// findUntried returns the rewrites that are due, and whether emptying the shared files would save enough. It updates the pending bytes.
func (l *Log) findUntried() (due []*rewrite, piecesAreDue bool) {
	var pending, piecesGain int64
	nowMs, room := l.cfg.Now().UnixMilli(), l.roomToRewrite()
	for _, r := range l.Replicas() {
		if !r.wantsBlocks() {
			continue
		}
		r.mu.Lock()
		for _, s := range r.segs {
			pending += int64(s.untried)
			if s.shared != 0 {
				// Assume that blocks save two thirds, as they do for small records.
				piecesGain += int64(s.untried) * 2 / 3
			} else if l.isDue(s, nowMs) && s.bytes <= room && r.isSettledLocked() && len(due) < segmentsPerRound {
				due = append(due, &rewrite{replica: r, old: s, gen: r.gen, class: iosched.Replay, compress: true})
			}
		}
		if len(own(r.segs)) < len(r.segs) {
			piecesGain -= 2 * pageSize // moving the pieces may cost a segment's header and padding
		}
		r.mu.Unlock()
	}
	l.compression.pending.Store(pending)
	// Emptying the shared files rewrites all their pieces, so the gain must be large, absolutely and relative to their size.
	return due, piecesGain > max(l.cfg.sharedBudget/256, l.shared.bytes.Load()/sealedShare)
}

func (l *Log) isDue(s segment, nowMs int64) bool {
	untried := int64(s.untried)
	if s.sealed {
		return untried >= max(leastUntried, s.size()/sealedShare)
	}
	// A flush during the rewrite would waste it. The age is an absolute value, because lastMs can be ahead of this node's
	// clock.
	isQuiet := max(nowMs-s.lastMs, s.lastMs-nowMs) >= compressTicks*l.cfg.flushTick.Milliseconds()
	return isQuiet && untried >= max(leastUntried, s.size()/activeShare)
}

// roomToRewrite returns the size of the largest segment that may be on the disk twice. A rewrite must not be the reason
// why puts fail. Once they fail anyway, it uses the reserve, so that a full disk can shrink.
func (l *Log) roomToRewrite() int64 {
	if l.DiskFull() {
		return l.roomToMove()
	}
	return l.shardsDisk.free.Load() - l.cfg.DiskReserve
}

// compressSegment replaces a segment with a compressed copy. It returns an error only if the round must end.
func (l *Log) compressSegment(w *rewrite, stop <-chan struct{}) error {
	l.compression.rewriting.Lock()
	defer l.compression.rewriting.Unlock()
	err := w.probe()
	if err == nil {
		err = l.rewriteAside(w, stop)
	}
	switch {
	case errors.Is(err, errNoGain), errors.Is(err, errIncomplete), errors.Is(err, fs.ErrNotExist):
		w.giveUp()
		return nil
	case errors.Is(err, errTruncated), errors.Is(err, errUnreadable):
		return nil
	case errors.Is(err, errStopped):
		return err
	}
	return l.mustNotFail(err)
}

// probe returns errNoGain unless a block somewhere in the segment shrinks.
func (w *rewrite) probe() error {
	records := w.old.end - w.old.base
	for i := range stream.Offset(probes) {
		batches, err := w.read(w.old.base+records*i/probes, block.MaxBatchBytes)
		if err != nil {
			return err
		}
		if e := w.replica.log.encode(nil, batches, 0, true); len(e.bytes) < int(e.batchBytes) {
			return nil
		}
	}
	return errNoGain
}

// rewriteAside copies a segment without Replica.files, so that the replica's flushes continue.
func (l *Log) rewriteAside(w *rewrite, stop <-chan struct{}) error {
	files := &w.replica.files
	files.Lock()
	err := w.create(w.old.base)
	files.Unlock()
	if err != nil {
		return err
	}

	began := time.Now()
	err = w.copy(func() error {
		pause := compressPause * time.Since(began)
		if l.IsLowOnSpace() {
			pause = 0
		}
		err := l.rest(stop, pause)
		began = time.Now()
		return err
	})
	if err == nil && roundUp(w.next.bytes) >= roundUp(w.old.bytes)-w.old.size()/leastGain {
		err = errNoGain
	}

	files.Lock()
	defer files.Unlock()
	return w.finish(err)
}

// giveUp keeps the compressor from trying the segment's present batches again.
func (w *rewrite) giveUp() {
	r := w.replica
	r.files.Lock() // a flush would store its earlier copy of the description
	defer r.files.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if w.isCurrentLocked() {
		r.segs[slices.Index(r.segs, w.old)].untried = 0
	}
}
