package recordlog

// This file implements I27: records that can't be read now are not destroyed, and damage ends when its records read back.
//
// A running log keeps everything that it needs to find unreadable records again. A failed read
// is first a doubt, which fails only the reads of these records. A doubt that lasts becomes
// damage. The log keeps reading both, and forgets them when the records verify.
//
// A start can't take its conclusions back, because it continues the journal after them. So it
// fails, before it changes a file, unless it may give the records up: see load.

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"path"
	"slices"
	"time"

	"shardstream/broker/storage/recordlog/iosched"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/internal/wait"
	"shardstream/stream"
)

// unreadableRange is a range of records that the log must read again.
type unreadableRange struct {
	stream.OffsetRange
	since time.Time // of the first failed read; zero if no read has failed
}

// noteUnreadableLocked notes that records can't be read.
func (r *Replica) noteUnreadableLocked(d Corruption) {
	var noted []stream.OffsetRange
	for _, old := range r.unreadableRanges {
		noted = append(noted, old.OffsetRange)
	}
	for _, part := range subtract(d.Range, append(noted, r.holes...), r.corruption) {
		r.unreadableRanges = append(r.unreadableRanges, unreadableRange{part, time.Now()})
		r.log.suspects.Store(r, nil)
	}
}

// Intact reports whether the replica has neither damage nor doubts, so that the cluster may stop treating it as faulty. An
// earlier process may have found damage that no manifest has. So unless this process has seen the damage end, the first call
// turns all segments into doubts, which runRechecks then verifies. The OnIntact function runs when that has succeeded.
func (r *Replica) Intact() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.examined && len(r.corruption) == 0 {
		r.examined = true
		for _, s := range r.segs {
			r.unreadableRanges = append(r.unreadableRanges, unreadableRange{OffsetRange: stream.OffsetRange{Start: s.base, End: s.end}})
		}
		r.log.suspects.Store(r, nil)
		wait.Wake(r.log.recheckNow)
	}
	return len(r.corruption)+len(r.unreadableRanges) == 0
}

// OnIntact sets a function that runs when a replica's last damage or doubt has ended. It must not block.
func (l *Log) OnIntact(f func()) { l.onIntact.Store(&f) }

// runRechecks reads doubted and damaged records again and again. A bad sector can keep the disk
// busy for seconds, so rounds without progress take only a small share of the time.
func (l *Log) runRechecks(stop <-chan struct{}) {
	next := time.NewTimer(0)
	defer next.Stop()
	for {
		select {
		case <-stop:
			return
		case <-next.C:
		case <-l.recheckNow:
		}
		began, progress := time.Now(), false
		l.Corruption() // updates suspects
		for r := range l.suspects.Range {
			progress = r.(*Replica).recheck() || progress
		}
		if progress {
			wait.Wake(l.recheckNow)
		}
		next.Reset(max(l.cfg.flushTick, min(10*time.Since(began), time.Minute)))
	}
}

// rechecksPerRound keeps a large replica from delaying the rechecks of the others.
const rechecksPerRound = 16

// recheck reports whether it has ended any doubt or damage.
func (r *Replica) recheck() (progress bool) {
	r.mu.Lock()
	unreadableRanges := slices.Clone(r.unreadableRanges[:min(len(r.unreadableRanges), rechecksPerRound)])
	corruption := slices.Clone(r.corruption)
	r.mu.Unlock()
	for _, d := range unreadableRanges {
		if r.recheckUnreadable(d) {
			progress = true
		}
	}
	for _, d := range corruption {
		if d.inSegment() && r.recheckCorruption(d) {
			progress = true
		}
	}
	intact := !r.hasReadProblems()
	if f := r.log.onIntact.Load(); progress && intact && f != nil {
		(*f)()
	}
	return progress
}

// recheckUnreadable reads a doubted range again, and reports whether the doubt has ended. It ends when no read fails, or when
// reads have failed for Config.patience. Whatever does not verify at that point becomes damage.
func (r *Replica) recheckUnreadable(d unreadableRange) (ended bool) {
	bad, _, ok := r.probe(r.log.stop, d.OffsetRange)
	if !ok {
		return false
	}
	since := cmp.Or(d.since, time.Now())
	ended = time.Since(since) >= r.log.cfg.patience || !slices.ContainsFunc(bad, func(d Corruption) bool { return d.unread })
	if ended {
		for i := range bad {
			bad[i].unread = false
		}
		r.log.foundCorruption(r, bad)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.Index(r.unreadableRanges, d); ended { // only this goroutine removes doubts
		r.unreadableRanges = slices.Concat(r.unreadableRanges[:i], r.unreadableRanges[i+1:])
	} else {
		r.unreadableRanges[i].since = since
	}
	return ended
}

// recheckCorruption reduces damage to the records that still do not verify.
func (r *Replica) recheckCorruption(d Corruption) (reduced bool) {
	l := r.log
	r.mu.Lock()
	gen := r.gen
	r.mu.Unlock()
	bad, good, ok := r.probe(r.log.stop, d.Range)
	r.mu.Lock()
	i := slices.Index(r.corruption, d)
	if !ok || len(good) == 0 || i < 0 || r.gen != gen {
		r.mu.Unlock()
		return false
	}
	r.corruption, r.examined = slices.Delete(r.corruption, i, i+1), true
	for _, d.Range = range subtract(stream.OffsetRange{Start: max(d.Range.Start, r.start), End: d.Range.End}, good, nil) {
		if len(bad) > 0 {
			d.Pos, d.Reason = bad[0].Pos, bad[0].Reason
		}
		r.addCorruptionLocked(d)
	}
	r.mu.Unlock()
	l.logger.Warn("records that counted as corrupt are readable again; check the disk", slog.String("replica", r.key.String()),
		slog.Any("records", good), slog.String("file", d.File))
	// The manifest may list the damage, so ask for a checkpoint. Do not if the journal has corrupt frames: an operator could no
	// longer repair those by putting a journal file back.
	if l.recovery.CorruptFrames == 0 {
		l.gaveUp.Store(true)
	}
	return true
}

// probe reads a range from the segments, and returns the parts that fail and the parts that verify.
// It returns false if the result says nothing, for example because a cut has come between.
func (r *Replica) probe(stop <-chan struct{}, o stream.OffsetRange) (bad []Corruption, good []stream.OffsetRange, ok bool) {
	for {
		if wait.IsClosed(stop) {
			return nil, nil, false
		}
		r.mu.Lock()
		o.Start = max(o.Start, r.start)
		s, found := r.segmentAtLocked(o.Start)
		gen := r.gen
		r.mu.Unlock()
		o.Start = max(o.Start, s.base)
		if !found || o.Start >= o.End {
			return bad, good, true
		}
		part := stream.OffsetRange{Start: o.Start, End: min(o.End, s.end)}
		lost, err := r.probeSegment(s, part)
		isInconclusive := err != nil && lost == nil
		if isInconclusive || !r.unchanged(gen, s) {
			return nil, nil, false
		}
		bad = append(bad, lost...)
		good = append(good, subtract(part, nil, lost)...)
		o.Start = s.end
	}
}

func (r *Replica) probeSegment(s segment, part stream.OffsetRange) (lost []Corruption, err error) {
	l := r.log
	l.cache.forget(s.id(r.key)) // another file may have the name now
	f, err := l.cache.get(r.key, s)
	if err != nil {
		return l.openCorruption(r.key, s, err), err
	}
	defer l.cache.release(f)
	sc := newScanner(l.io.File(f.file, iosched.Replay), r.key, s)
	sc.reuse = true
	f.seekOffset(sc, s, part.Start)
	for sc.next < part.End {
		step := sc.step()
		if step.lost.End > part.Start {
			lost = append(lost, l.lostIn(r.key, s, step))
		}
		// An older copy of the file may have batches that a cut has replaced since.
		if b := step.batch; b != nil && b.End() > part.Start {
			if want := r.EpochOf(b.End()); want != 0 && b.Epoch() != want {
				lost = append(lost, l.corruptionIn(r.key, s, stream.OffsetRange{Start: b.Base(), End: b.End()}, step.pos, "the file is an older copy"))
			}
		}
	}
	return lost, nil
}

// errHeld means that a replica's pieces must stay in their shared files, because the first can't be read.
var errHeld = errors.New("a piece is unreadable")

// mayReturn reports whether the replica needs lost records of a piece, and a later read may find them.
func (r *Replica) mayReturn(lost Corruption) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	lost.Range.Start = max(lost.Range.Start, r.start)
	return (lost.unread || lost.Reason == fileMissing) && !r.leaving && len(subtract(lost.Range, r.holes, nil)) > 0
}

// shareIfHeld handles the result of a spill. After errHeld, the replica's unflushed tail can't go to a segment,
// so it becomes more pieces. Otherwise one bad sector would stop all checkpoints.
func (l *Log) shareIfHeld(r *Replica, err error) error {
	if !errors.Is(err, errHeld) {
		return err
	}
	l.shared.mu.Lock()
	defer l.shared.mu.Unlock()
	for until := r.DurableEnd(); ; {
		// addPiece refuses a piece while the mover holds r.files. Wait for the mover, or this loop would write one useless copy
		// after another.
		r.files.Lock()
		r.mu.Lock()
		run := r.unspilledDurableLocked(nil)
		spilled := r.spilled
		changed := r.dirty || r.beforeTruncation != nil
		r.mu.Unlock()
		r.files.Unlock()
		if changed || len(run.batches) == 0 || spilled >= until {
			return nil
		}
		buf, piece := l.appendPiece(alignedBuffer(int(roundUp(run.size)))[:0], r, run, spilled)
		if err := l.writePieces(buf, []newPiece{piece}); err != nil {
			return l.mustNotFail(err)
		}
	}
}

// load reads the manifest and the journal, and compares them with the segments. It returns nil for a new directory. It fails if
// the result depends on data that may be only temporarily unreadable. There are two exceptions, in which such data counts as
// lost: an operator has accepted the loss, or other nodes have the records and a few bad sectors are still bad after
// Config.patience.
func (l *Log) load() (*state, error) {
	for waited := false; ; waited = true {
		s, err := loadState(l.fs, l.cfg.Dir, true)
		if s == nil {
			if err == nil && l.cfg.MustExist {
				err = l.refuseStart(errors.New(l.journalDir() + " is empty, but this node has run before"))
			}
			return nil, err
		}
		if !l.cfg.acceptLoss {
			err = l.checkFolders(s)
		}
		for _, key := range slices.SortedFunc(maps.Keys(s.replicas), compareKeys) {
			if err == nil {
				err = s.checkSegments(s.replicas[key])
			}
		}
		failed := cmp.Or(s.scan.unsure(), s.failed)
		repairable := l.cfg.Replicated && s.scan.onlySectors()
		mayIgnoreFailure := l.cfg.acceptLoss || (repairable && waited)
		if err == nil && (failed == nil || mayIgnoreFailure) {
			return s, nil
		}
		if err == nil && !repairable {
			err = l.refuseStart(failed)
		}
		if err = errors.Join(err, s.scan.close()); err != nil {
			return nil, err
		}
		l.logger.Warn("can't read stored records; will retry", slog.Any("error", failed))
		time.Sleep(l.cfg.patience)
	}
}

func (l *Log) refuseStart(cause error) error {
	return stream.Errorf(stream.Unavailable, "recordlog.Open", "%w: check the disk and its mounts, and start again; "+
		"if that data is permanently lost, run: shardstream log give-up %s", cause, l.cfg.Dir)
}

// checkFolders fails if a mount seems to be missing, because the mount would later hide what the log
// writes now. That is so if shards/ has none of the folders that the manifest needs. Without other
// copies of the records, one missing or empty folder is enough.
func (l *Log) checkFolders(s *state) error {
	needed := map[string]bool{}
	for _, r := range s.replicas {
		m := &r.meta
		wanted := func(seg segment) bool {
			return len(subtract(stream.OffsetRange{Start: max(seg.base, m.start), End: seg.end}, m.holes, m.corruption)) > 0
		}
		if dir := path.Dir(l.replicaDir(m.key)); !needed[dir] && slices.ContainsFunc(own(m.segs), wanted) && !l.isAside(m.key) {
			needed[dir] = true
		}
		if slices.ContainsFunc(m.segs[len(own(m.segs)):], wanted) {
			needed[sharedDir(l.cfg.Dir)] = true
		}
	}
	absent := 0
	for _, dir := range slices.Sorted(maps.Keys(needed)) {
		entries, err := l.fs.List(dir)
		if errors.Is(err, fs.ErrNotExist) {
			absent++
		} else if err != nil {
			return err
		}
		if absent == len(needed) || (len(entries) == 0 && !l.cfg.Replicated) {
			return l.refuseStart(errors.New(dir + " is missing or empty, but should have records"))
		}
	}
	return l.checkMountMarkers()
}

// AcceptUnreadableLoss lets a stopped node start again after Open has refused. It turns what is unreadable
// or missing into damage, and returns all damage. Damaged journal files go to trash/.
func AcceptUnreadableLoss(dir string, fsys vfs.FS) ([]Corruption, error) {
	l, err := Open(Config{Dir: dir, FS: fsys, acceptLoss: true})
	if err != nil {
		return nil, err
	}
	l.checkpointMu.Lock()
	err = l.checkpoint(0)
	l.checkpointMu.Unlock()
	return l.Corruption(), errors.Join(err, l.Close())
}
