package recordlog

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path"
	"slices"
	"sort"
	"strconv"
	"strings"

	"shardstream/broker/recordlog/vfs"
	"shardstream/stream"
)

// RecoveryReport describes what Open found in the journal.
type RecoveryReport struct {
	// These fields describe an incomplete last frame. Recovery cannot distinguish
	// an unfinished write from damage there, so it removes and reports the frame.
	TornFrames int
	TornBytes  int64
	TornFile   string
	TornPos    int64
	Torn       []string // replica and offsets of each unreadable batch in the frame

	DamagedFrames  int // durable frames that are partly or wholly unreadable
	RepairedFrames int // frames with a damaged head that recovery read through their tail
	Damage         []Damage
	ManifestCopies []string // paths of damaged copies of the manifest

	damagedFiles []uint64
}

// Recovery returns what Open found. For damage found since then, see Damage.
func (l *Log) Recovery() RecoveryReport { return l.recovery }

// rebuilt is a replica during recovery: its manifest entry plus the journal
// entries replayed so far.
type rebuilt struct {
	meta    replicaMeta
	pending []pendingBatch
	end     stream.Offset // log end after the entries replayed so far
	cut     bool          // replay has applied a cut or Restart to meta
	known   uint64        // frame of the last cut or Restart that the manifest includes
	listed  stream.Offset // meta.epochs describes the records below this offset

	// suspect is set if an unreadable frame may have held batches of this replica.
	suspect      bool
	suspectEnd   stream.Offset
	suspectEpoch stream.Epoch // epoch of the record before suspectEnd; 0 if there is none
	suspectAt    Damage
	// A lost frame may also have held a cut, if the replica has adopted a newer epoch than that of its
	// last record. Such a cut is at or after suspectHW (I7).
	suspectCut bool
	suspectHW  stream.Offset
}

// pendingBatch locates a batch that recovery found in the journal.
type pendingBatch struct {
	entry   entry
	file    int   // index in journalScan.files
	pos     int64 // byte position in the file
	arrival int64
	lost    bool
}

// state holds what recovery reads from a data directory before it changes any
// file.
type state struct {
	fs       vfs.FS
	dir      string
	manifest *manifest
	scan     *journalScan
	report   RecoveryReport
	replicas map[stream.ReplicaKey]*rebuilt
	dropped  map[stream.ReplicaKey]bool
	unnamed  rebuilt           // stands for the replicas that lost frames may have created
	fileHas  map[uint64]uint64 // number of the first frame in each non-empty journal file
	frame    uint64            // number of the last frame
	crc      uint32
	endPos   int64 // file position after the last frame
}

// loadState reads the manifest and the journal. It returns nil for a new
// directory.
func loadState(fsys vfs.FS, dir string, sync bool) (_ *state, err error) {
	journal := path.Join(dir, "journal")
	m, copies, err := readManifest(fsys, journal)
	if err != nil {
		return nil, err
	}
	if m == nil {
		return nil, checkFresh(fsys, dir)
	}
	s := &state{
		fs: fsys, dir: dir, manifest: m, replicas: map[stream.ReplicaKey]*rebuilt{},
		dropped: map[stream.ReplicaKey]bool{}, fileHas: map[uint64]uint64{},
	}
	for _, meta := range m.replicas {
		s.replicas[meta.key] = &rebuilt{meta: meta, end: meta.end, known: meta.lastCut, listed: meta.end}
	}
	if s.scan, err = openScan(fsys, journal, m.uuid, m.firstFile, sync); err != nil {
		return nil, err
	}
	s.scan.report, s.scan.onFrame, s.scan.onLost = &s.report, s.applyFrame, s.applyLost
	s.report.ManifestCopies = copies
	if s.frame, s.crc, err = s.scan.walk(m.firstFrame); err != nil {
		return nil, errors.Join(err, s.scan.close())
	}
	return s, nil
}

// checkFresh returns an error if a directory without a manifest has data. The
// node must not start empty only because it lost the manifest (I16).
func checkFresh(fsys vfs.FS, dir string) error {
	refuse := func(what string) error {
		return stream.Errorf(stream.Corrupt, "recordlog.Open", "%s holds %s but no manifest: restore journal/MANIFEST, or use an empty directory", dir, what)
	}
	if streams, err := listStreams(fsys, dir); err != nil {
		return err
	} else if len(streams) > 0 {
		return refuse("segments")
	}
	entries, err := fsys.List(path.Join(dir, "journal"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		if _, ok := parseJournalName(e.Name); !ok {
			continue
		}
		b, err := readFile(fsys, path.Join(dir, "journal", e.Name))
		if err != nil {
			return err
		}
		if _, ok, newer := getHead(b, headMagic); ok || newer {
			return refuse("a journal")
		}
	}
	return nil
}

func (s *state) addFrame(seq, frame uint64) {
	if first, ok := s.fileHas[seq]; !ok || frame < first {
		s.fileHas[seq] = frame
	}
}

func (s *state) applyFrame(f *scannedFrame) error {
	s.addFrame(f.file.seq, f.h.frame)
	s.endPos = f.pos + int64(f.h.length)
	file := slices.IndexFunc(s.scan.files, func(x scanFile) bool { return x.seq == f.file.seq })
	for i := range f.entries {
		e := &f.entries[i]
		r := s.replicas[e.key]
		if r == nil {
			if e.typ == entryDrop { // the manifest already omits the replica
				s.dropped[e.key] = true
				continue
			}
			// This entry creates the replica, or a lost frame created it.
			r = &rebuilt{}
			if e.typ != entryCreate {
				*r = s.unnamed
			}
			r.meta.key = e.key
			s.replicas[e.key] = r
			delete(s.dropped, e.key)
		}
		switch e.typ {
		case entryAppend:
			p := pendingBatch{entry: *e, file: file, pos: f.pos + int64(f.h.payloadPos) + int64(e.pos), lost: f.batches[i] == nil}
			if !p.lost {
				p.arrival = f.batches[i].Arrival()
			}
			if r.suspect {
				r.judgeLoss(e, f.h.frame)
			}
			r.pending = append(r.pending, p)
			r.end = max(r.end, e.end)
			r.meta.epoch = max(r.meta.epoch, e.epoch) // the adoption may be in a lost frame
		case entryCut:
			r.applyCut(e.base, f.h.frame)
		case entryRestart:
			r.applyRestart(e.base, f.h.frame)
		case entryAdopt:
			r.meta.epoch = max(r.meta.epoch, e.epoch)
		case entryTrim, entryHW, entryHole:
			if f.h.frame <= r.known {
				break // the manifest includes this entry, and a later cut may have undone it
			}
			r.applyOffset(e)
		case entryDrop:
			delete(s.replicas, e.key)
			s.dropped[e.key] = true
		}
	}
	return nil
}

// judgeLoss concludes from a batch after a lost frame what that frame has held of a suspect replica.
func (r *rebuilt) judgeLoss(e *entry, frame uint64) {
	restarted := r.suspectEpoch == 0 && r.suspectEnd > 0  // empty since a Restart
	r.suspectCut = r.suspectCut || e.epoch > r.meta.epoch // the adoption is lost too
	switch {
	case restarted && e.base < r.meta.start && frame > r.known:
		// Another Restart went to an unknown, lower offset. The offsets before e are missing, not trimmed.
		r.applyRestart(0, frame)
		r.suspect = true
	case e.base == r.suspectEnd && !restarted:
		// The replica lost nothing if its next batch follows without a gap and in the same epoch.
		// With another epoch, the lost frame may have held a cut.
		r.suspect = r.suspectEpoch != 0 && e.epoch != r.suspectEpoch
	}
}

func (r *rebuilt) applyOffset(e *entry) {
	switch e.typ {
	case entryTrim:
		r.meta.start = max(r.meta.start, e.base)
	case entryHW:
		r.meta.hw = max(r.meta.hw, e.base)
	case entryHole:
		r.meta.giveUp(stream.OffsetRange{Start: e.base, End: e.end})
		r.end = max(r.end, e.end)
	}
}

// applyRestart replays a Replica.Restart. It discards the batches replayed so far, and resets meta
// unless the manifest already includes the entry.
func (r *rebuilt) applyRestart(at stream.Offset, frame uint64) {
	r.pending = nil
	if frame <= r.known {
		r.end = r.meta.end
		return
	}
	r.meta = replicaMeta{key: r.meta.key, epoch: r.meta.epoch, start: at, flushed: at, end: at, hw: at, lastCut: frame}
	r.cut, r.end, r.suspect, r.listed = true, at, false, 0
}

func (m *replicaMeta) giveUp(hole stream.OffsetRange) {
	if !known(hole, nil, m.holes) {
		m.holes = append(m.holes, hole)
		sort.Slice(m.holes, func(i, j int) bool { return m.holes[i].Start < m.holes[j].Start })
	}
	m.damage = slices.DeleteFunc(m.damage, func(d Damage) bool { return known(d.Range, nil, m.holes) })
	m.end = max(m.end, hole.End)
}

// applyCut replays a cut. It discards the replayed batches after the offset, and
// cuts meta unless the manifest already includes the cut.
func (r *rebuilt) applyCut(to stream.Offset, frame uint64) {
	r.pending = slices.DeleteFunc(r.pending, func(p pendingBatch) bool { return p.entry.end > to })
	m := &r.meta
	if frame <= r.known {
		r.end = max(m.end, to) // a queued cut may have lowered m.end further
		return
	}
	m.lastCut, r.cut, r.listed = frame, true, min(r.listed, to)
	m.flushed, m.end, m.hw, r.end = min(m.flushed, to), min(m.end, to), min(m.hw, to), to
	m.holes, m.damage = cutRanges(m.holes, m.damage, to)
	for len(m.epochs) > 0 && m.epochs[len(m.epochs)-1].First >= to {
		m.epochs = m.epochs[:len(m.epochs)-1]
	}
	for len(m.segs) > 0 && m.segs[len(m.segs)-1].base >= to {
		m.segs = m.segs[:len(m.segs)-1]
	}
}

// applyLost handles a durable frame that is wholly unreadable. It marks all
// replicas as suspect, because any of them may have had batches in the frame.
func (s *state) applyLost(frame uint64, file string, pos, bytes int64) error {
	if seq, ok := parseJournalName(path.Base(file)); ok {
		s.addFrame(seq, frame)
	}
	s.endPos = pos + bytes // never overwrite the frame: the next recovery needs its size
	// Reserve an offset for each record that the frame could have held, so that the replica never
	// reuses an offset (I4).
	most := stream.Offset(bytes/stream.RecordHeaderSize + 1)
	for _, r := range append(slices.Collect(maps.Values(s.replicas)), &s.unnamed) {
		// The frame may have held a cut that the manifest includes. If the cut was still queued
		// during the checkpoint, known does not show it.
		r.pending = slices.DeleteFunc(r.pending, func(p pendingBatch) bool {
			return (frame <= r.known || p.entry.base < r.listed) && !r.meta.has(&p.entry)
		})
		if frame <= r.known {
			r.end = r.meta.end
		}
		if r.suspect {
			r.suspectAt.Range.End += most
			r.suspectCut = r.suspectCut || r.meta.epoch > r.suspectEpoch
			continue
		}
		r.suspect, r.suspectEnd, r.suspectEpoch = true, r.end, r.lastEpoch()
		r.suspectCut, r.suspectHW = r.meta.epoch > r.suspectEpoch, r.meta.hw
		if frame <= r.known { // the manifest has the result of any cut in the frame
			r.suspectHW = r.end
		}
		r.suspectAt = Damage{
			Key: r.meta.key, File: file, Pos: pos, Range: stream.OffsetRange{Start: r.end, End: r.end + most},
			Reason: fmt.Sprintf("journal frame %d is unreadable and may have held records of this replica", frame),
		}
	}
	return nil
}

// has reports whether the log that m describes has the batch's offsets, in the batch's epoch.
func (m *replicaMeta) has(e *entry) bool {
	i := sort.Search(len(m.epochs), func(i int) bool { return m.epochs[i].First >= e.end })
	return e.end <= m.end && i > 0 && m.epochs[i-1].Epoch == e.epoch
}

// lastEpoch returns the epoch of the last record replayed so far.
func (r *rebuilt) lastEpoch() stream.Epoch {
	for _, p := range slices.Backward(r.pending) {
		if p.entry.end == r.end {
			return p.entry.epoch
		}
	}
	if n := len(r.meta.epochs); n > 0 {
		return r.meta.epochs[n-1].Epoch
	}
	return 0
}

// reconcile returns the replica's batches to restore from the journal, in offset
// order. It records missing and unreadable batches as damage.
func (s *state) reconcile(r *rebuilt) (live []pendingBatch) {
	m := &r.meta
	m.flushed = max(m.flushed, m.start)
	slices.SortStableFunc(r.pending, func(a, b pendingBatch) int {
		switch {
		case a.entry.base != b.entry.base:
			return cmp.Compare(a.entry.base, b.entry.base)
		case a.lost == b.lost:
			return 0
		case b.lost:
			return -1
		}
		return 1
	})
	end := m.flushed
	missing := func(to stream.Offset, d Damage) {
		s.addDamage(m, end, to, d)
		end = max(end, to)
	}
	after := int64(0)
	if n := len(m.segs); n > 0 {
		after = m.segs[n-1].lastMs
	}
	if r.cut {
		m.lastMs = after
	}
	for _, p := range r.pending {
		e := &p.entry
		where := Damage{File: s.scan.files[p.file].name, Pos: p.pos, AfterMs: after, BeforeMs: p.arrival}
		if e.end <= end {
			m.noteTrimmed(e, p.arrival)
			continue
		}
		if e.base > end {
			where.Reason = "the records are missing from the journal"
			missing(e.base, where)
		}
		// A batch may begin before end only if the log start lies inside the batch.
		if p.lost || e.base < end && end > m.start {
			where.Reason = "a batch in the journal fails its checksum"
			missing(e.end, where)
			continue
		}
		after, end = p.arrival, e.end
		live = append(live, p)
	}
	if end < m.end {
		missing(m.end, Damage{File: "journal", AfterMs: after, Reason: "the records are missing from the journal"})
	}
	if r.suspect {
		d := r.suspectAt
		d.Range = stream.OffsetRange{Start: max(end, d.Range.Start), End: max(end, d.Range.Start) + d.Range.End - d.Range.Start}
		d.AfterMs = after
		missing(d.Range.End, d)
		if r.suspectCut {
			d.AfterMs, d.Reason = 0, "an unreadable journal frame may have replaced these records"
			s.addDamage(m, r.suspectHW, r.suspectEnd, d)
		}
	}
	m.end = end
	sort.SliceStable(m.damage, func(i, j int) bool { return m.damage[i].Range.Start < m.damage[j].Range.Start })
	return live
}

// addDamage records the offsets [from, to) as damage, unless they are trimmed, holes or known damage.
func (s *state) addDamage(m *replicaMeta, from, to stream.Offset, d Damage) {
	for _, lost := range subtract(stream.OffsetRange{Start: max(from, m.start), End: to}, m.holes, m.damage) {
		d.Key, d.Range = m.key, lost
		m.damage = append(m.damage, d)
		s.report.Damage = append(s.report.Damage, d)
	}
}

// noteTrimmed keeps the epoch and the arrival time of a batch that recovery
// skips. Append checks the next batch against both.
func (m *replicaMeta) noteTrimmed(e *entry, arrival int64) {
	if n := len(m.epochs); n == 0 || m.epochs[n-1].Epoch < e.epoch {
		m.epochs = append(m.epochs, EpochStart{e.epoch, e.base})
	}
	m.lastMs = max(m.lastMs, arrival)
}

// subtract returns the parts of a range that no hole and no damage covers.
func subtract(r stream.OffsetRange, holes []stream.OffsetRange, damage []Damage) (rest []stream.OffsetRange) {
	covered := slices.Clone(holes)
	for _, d := range damage {
		covered = append(covered, d.Range)
	}
	slices.SortFunc(covered, func(a, b stream.OffsetRange) int { return cmp.Compare(a.Start, b.Start) })
	for _, c := range covered {
		if c.Start > r.Start && r.Start < r.End {
			rest = append(rest, stream.OffsetRange{Start: r.Start, End: min(c.Start, r.End)})
		}
		r.Start = max(r.Start, c.End)
	}
	if r.Start < r.End {
		rest = append(rest, r)
	}
	return rest
}

// checkSegments compares the manifest's segments with their files and records
// missing data as damage. It also applies a replayed cut to the last segment's
// entry.
func (s *state) checkSegments(r *rebuilt) error {
	m := &r.meta
	trimmed := func() {
		for len(m.segs) > 0 && m.segs[0].end <= m.start {
			m.segs = m.segs[1:]
		}
	}
	trimmed()
	defer trimmed() // a cut can move the last segment's end down to the log start
	for i := range m.segs {
		seg := &m.segs[i]
		name := path.Join(s.dir, "shards", m.key.String(), segmentName(seg.base))
		info, err := s.fs.Stat(name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		cutAt := seg.end
		if i == len(m.segs)-1 && r.cut {
			cutAt = min(seg.end, max(m.flushed, seg.base))
		}
		if err == nil && info.Size >= seg.bytes && cutAt == seg.end {
			continue
		}
		d := Damage{Key: m.key, File: name, AfterMs: seg.firstMs, BeforeMs: seg.lastMs, Reason: "the file is missing"}
		from := seg.base
		seg.sealed = seg.sealed || err != nil // new batches go to another file
		if err == nil {
			d.Reason = "the file is too short"
			if from, d.Pos, err = s.readableUntil(name, m.key, seg, cutAt); err != nil {
				return err
			}
		}
		seg.end = cutAt
		s.addDamage(m, from, cutAt, d)
	}
	return nil
}

// readableUntil returns the end offset and the end position of the last readable
// batch before cutAt. If cutAt is inside the segment, it updates seg to end at
// that position.
func (s *state) readableUntil(name string, key stream.ReplicaKey, seg *segment, cutAt stream.Offset) (_ stream.Offset, _ int64, err error) {
	f, err := s.fs.Open(name, vfs.ReadOnly)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	sc := newScanner(f, key, *seg)
	sc.reuse = true
	last, lastMs, end := int64(pageSize), seg.firstMs, seg.base
	for end < cutAt {
		step := sc.step()
		if step.batch == nil || step.batch.Base() >= cutAt {
			break
		}
		last, lastMs, end = step.pos+int64(len(step.batch)), step.batch.Arrival(), step.batch.End()
	}
	if cutAt < seg.end {
		seg.bytes, seg.lastMs, seg.sealed = last, lastMs, false
	}
	return end, last, nil
}

func (l *Log) recover() error {
	if err := l.mkdirDurably(l.cfg.Dir); err != nil {
		return err
	}
	for _, dir := range []string{l.journalDir(), path.Join(l.cfg.Dir, "shards")} {
		if err := l.fs.Mkdir(dir); err != nil {
			return err
		}
	}
	// Sync even if the directories existed: the previous process may have died
	// before it synced them.
	if err := l.fs.SyncDir(l.cfg.Dir); err != nil {
		return err
	}
	// The names of the last journal file and of the manifest may be unsynced too.
	if err := l.fs.SyncDir(l.journalDir()); err != nil {
		return err
	}
	if err := l.countRemoved(); err != nil {
		return err
	}
	s, err := loadState(l.fs, l.cfg.Dir, true)
	if err != nil {
		return err
	}
	if s == nil {
		return l.begin()
	}
	defer func() { _ = s.scan.close() }() // the scan writes nothing
	if err := mendManifest(l.fs, l.journalDir()); err != nil {
		return err
	}
	if err := l.takeSpares(); err != nil {
		return err
	}
	if err := l.continueJournal(s); err != nil {
		return err
	}
	keys := slices.SortedFunc(maps.Keys(s.replicas), compareKeys)
	l.segMu.Lock()
	defer l.segMu.Unlock()
	for _, key := range keys {
		r := s.replicas[key]
		if err := s.checkSegments(r); err != nil {
			return err
		}
		r.pending = s.reconcile(r)
	}
	// Remove stale segment files before takeReplica creates new segments.
	if err := l.sweep(s); err != nil {
		return err
	}
	for _, key := range keys {
		r := s.replicas[key]
		if err := l.takeReplica(s, r, r.pending); err != nil {
			return err
		}
		r.pending = nil
	}
	if err := l.spillLargest(l.cfg.TailCache / 2); err != nil && !errors.Is(err, errFull) {
		return err
	}
	l.evict()
	l.recovery = s.report
	l.logRecovery()
	return nil
}

func (l *Log) logRecovery() {
	r := &l.recovery
	if r.TornFrames > 0 {
		l.logger.Warn("removed the journal's incomplete last frame; it was never acknowledged, unless the disk damaged it",
			slog.String("file", r.TornFile), slog.Int64("pos", r.TornPos), slog.Int64("bytes", r.TornBytes), slog.Any("records", r.Torn))
	}
	for _, name := range r.ManifestCopies {
		l.logger.Error("a copy of the manifest is damaged; using the other copy", slog.String("file", name))
	}
	if r.RepairedFrames > 0 {
		l.logger.Error("journal frames have a damaged head; using the head's second copy", slog.Int("frames", r.RepairedFrames))
	}
	for _, d := range r.Damage {
		l.logger.Error("stored records are damaged", slog.String("replica", d.Key.String()), slog.String("records", d.Range.String()),
			slog.String("file", d.File), slog.Int64("pos", d.Pos), slog.String("reason", d.Reason))
	}
}

// begin creates an empty log. It creates the first journal file before the
// manifest, because recovery fails if the manifest names a missing file.
func (l *Log) begin() error {
	entries, err := l.fs.List(l.journalDir())
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := l.fs.Remove(path.Join(l.journalDir(), e.Name)); err != nil {
			return err
		}
	}
	j := l.journal
	_, _ = rand.Read(j.uuid[:]) // never fails
	if err := j.roll(minSpareSize, false); err != nil {
		return err
	}
	return writeManifest(l.fs, l.journalDir(), &manifest{uuid: j.uuid, firstFile: j.seq, firstFrame: 1})
}

// takeSpares reuses the previous process's spare files and removes its
// unfinished files.
func (l *Log) takeSpares() error {
	entries, err := l.fs.List(l.journalDir())
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := path.Join(l.journalDir(), e.Name)
		switch {
		case isSpareName(e.Name) && e.Size >= minSpareSize:
			l.journal.spares = append(l.journal.spares, spareFile{e.Name, e.Size / pageSize * pageSize})
			var n int64
			if _, err := fmt.Sscanf(e.Name, "spare-%d.log", &n); err == nil {
				l.spareNumber.Store(max(l.spareNumber.Load(), n))
			}
		case isSpareName(e.Name), strings.HasSuffix(e.Name, ".tmp"):
			if err := l.fs.Remove(name); err != nil {
				return err
			}
		}
	}
	return nil
}

// continueJournal prepares the journal for writing. It normally starts a new file, so that an
// operator can still inspect a torn frame. On a full disk, it continues in the last file.
func (l *Log) continueJournal(s *state) error {
	j := l.journal
	j.uuid, j.frame, j.prev, j.synced, j.durable = s.manifest.uuid, s.frame, s.crc, s.frame, s.frame
	j.empty.Store(false) // the last frame may still need an empty frame after it
	for _, seq := range s.report.damagedFiles {
		j.keep[seq] = true
	}
	files := s.scan.files
	used := len(files)
	for used > 0 && s.fileHas[files[used-1].seq] == 0 {
		used--
	}
	// The marker must not name a surplus file when that file becomes a spare.
	if err := errors.Join(j.markNewest(files[min(used, len(files)-1)].seq), l.fs.SyncDir(l.journalDir())); err != nil {
		return err
	}
	// Turn unneeded files into spares: surplus files after the last frame, and old
	// files that an interrupted checkpoint did not retire.
	if err := l.spareLeftovers(s, used); err != nil {
		return err
	}
	next := s.frame + 1
	for i := used - 1; i >= 0; i-- {
		if first := s.fileHas[files[i].seq]; first != 0 {
			next = first
		}
		j.files = append(j.files, journalFile{files[i].seq, files[i].size, next})
	}
	slices.Reverse(j.files)
	if used < len(files) {
		// The next file has no durable frame. Keep the file's name, because the manifest may refer
		// to it.
		return l.continueIn(s, files[used], 0)
	}
	j.seq = files[used-1].seq
	err := j.roll(minSpareSize, false)
	if !vfs.IsNoSpace(err) {
		return err
	}
	l.setFull(err)
	j.files = j.files[:used-1]
	return l.continueIn(s, files[used-1], s.endPos)
}

// continueIn makes the journal continue at pos in an existing file.
func (l *Log) continueIn(s *state, f scanFile, pos int64) error {
	file, err := l.fs.Open(f.name, vfs.Write|vfs.Direct)
	if err != nil {
		return err
	}
	j := l.journal
	j.file, j.seq, j.size, j.pos = file, f.seq, f.size, pos
	first := j.frame + 1
	if has := s.fileHas[f.seq]; has != 0 {
		first = has
	}
	j.files = append(j.files, journalFile{f.seq, f.size, first})
	if s.report.TornFile != f.name {
		return nil
	}
	// Erase the torn frame. The next frame reuses its number, and a later recovery
	// must not confuse the two.
	zeros := alignedBuffer(int(s.report.TornBytes))
	if _, err := file.WriteAt(zeros, s.report.TornPos); err != nil {
		return err
	}
	return file.Sync()
}

func (l *Log) spareLeftovers(s *state, used int) error {
	entries, err := l.fs.List(l.journalDir())
	if err != nil {
		return err
	}
	for _, e := range entries {
		seq, ok := parseJournalName(e.Name)
		if !ok || seq >= s.manifest.firstFile && seq <= s.manifest.firstFile+uint64(used) {
			continue
		}
		spare := spareFile{fmt.Sprintf("spare-%d.log", l.spareNumber.Add(1)), e.Size / pageSize * pageSize}
		if err := l.fs.Rename(path.Join(l.journalDir(), e.Name), path.Join(l.journalDir(), spare.name)); err != nil {
			return err
		}
		l.journal.spares = append(l.journal.spares, spare)
	}
	return nil
}

// takeReplica adds a recovered replica to the log and loads its batches from the
// journal.
func (l *Log) takeReplica(s *state, from *rebuilt, live []pendingBatch) error {
	m := &from.meta
	r := &Replica{
		log: l, key: m.key, epoch: m.epoch, adopting: m.epoch, start: m.start, logged: m.start, durable: m.end, end: m.end,
		startMs: m.startMs, lastMs: m.lastMs, holes: m.holes, damage: m.damage, segs: m.segs, lastCut: m.lastCut, hw: m.hw,
		spilled: m.end,
	}
	first := m.end
	if len(live) > 0 {
		first = live[0].entry.base
		r.spilled = first
	}
	for _, e := range m.epochs {
		if e.First < first {
			r.epochs = append(r.epochs, e)
		}
	}
	if n := len(m.segs); n > 0 {
		r.synced = m.segs[n-1]
		if !r.synced.sealed {
			// Make cutFiles truncate the segment to its synced end before the next
			// write. The journal has the batches after that end.
			r.gen, r.durableGen, r.overlong = 1, 1, 1
		}
	}
	if from.cut && m.start >= m.flushed {
		r.startMs = 0
	}
	l.mu.Lock()
	l.replicas[m.key] = r
	l.sorted = nil
	l.mu.Unlock()
	for _, p := range live {
		file := &s.scan.files[p.file]
		b := make(stream.Batch, p.entry.len)
		failed := vfs.ReadBlocks(file.file, b, p.pos)
		if _, err := checkEntry(b, &p.entry); err != nil {
			return fmt.Errorf("can't read %s again: %w", file.name, cmp.Or(failed, err))
		}
		end := r.end
		r.addLocked(b, file.seq)
		r.end = max(end, r.end)
		if r.unspilled >= l.cfg.spillAt && l.unspilled.Load() > l.cfg.TailCache/2 {
			if err := l.spill(r); err != nil && !errors.Is(err, errFull) {
				return err
			}
			l.evict()
		}
	}
	if len(r.tail) > 0 && r.tail[0].batch.Base() == r.start {
		r.startMs = r.tail[0].batch.Arrival()
	}
	return nil
}

// sweep cleans up shards/ during recovery. It removes dropped replicas and stale
// segments, and moves unknown replicas to trash/ (I16).
func (l *Log) sweep(s *state) error {
	streams, err := listStreams(l.fs, l.cfg.Dir)
	if err != nil {
		return err
	}
	removedFrom := map[string]bool{}
	for key := range s.dropped {
		removedFrom[path.Dir(l.replicaDir(key))] = true
	}
	for _, streamDir := range streams {
		if removedFrom[streamDir] {
			l.dirtyDirs[streamDir] = true // the previous process may have ended before the removal was durable
		}
		replicas, err := l.fs.List(streamDir)
		if err != nil {
			return err
		}
		for _, rep := range replicas {
			dir := path.Join(streamDir, rep.Name)
			key, ok := parseReplicaDir(dir)
			switch {
			case ok && s.dropped[key]:
				if err := l.discard(dir); err != nil {
					return err
				}
			case !ok || s.replicas[key] == nil:
				// On a full disk, the directory stays until the next start.
				if err := l.toTrash(dir, "shards-"+path.Base(streamDir)+"-"+rep.Name); err != nil && !vfs.IsNoSpace(err) {
					return err
				}
			default:
				if err := l.sweepReplica(&s.replicas[key].meta, dir); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// listStreams returns the stream directories in shards/. It ignores other
// entries, such as lost+found/.
func listStreams(fsys vfs.FS, dir string) (dirs []string, err error) {
	shards := path.Join(dir, "shards")
	entries, err := fsys.List(shards)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if _, err := strconv.ParseUint(e.Name, 10, 64); err == nil && e.Dir {
			dirs = append(dirs, path.Join(shards, e.Name))
		}
	}
	return dirs, err
}

// sweepReplica removes the files that m does not list, or moves them to trash/ if they may hold lost
// records. Unlisted files are normally trimmed segments, or unsynced segments whose batches are in
// the journal.
func (l *Log) sweepReplica(m *replicaMeta, dir string) error {
	entries, err := l.fs.List(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name)
		base, ok := parseSegmentName(e.Name)
		i := slices.IndexFunc(m.segs, func(s segment) bool { return ok && s.base == base })
		switch {
		case ok && i < 0 && (len(m.damage) == 0 || base < m.start):
			err = l.fs.Remove(name)
		case i < 0:
			// The file may hold the only copy of records that the journal has lost.
			err = l.toTrash(name, strings.ReplaceAll(m.key.String(), "/", "-")+"-"+e.Name)
			if ok && vfs.IsNoSpace(err) {
				err = l.fs.Rename(name, name+".lost") // otherwise a new segment could overwrite the file
				if errors.Is(err, fs.ErrNotExist) {
					err = nil // the move to trash/ succeeded, and only its sync failed
				}
			}
		}
		if err != nil && !vfs.IsNoSpace(err) {
			return err
		}
	}
	return nil
}

func parseReplicaDir(dir string) (key stream.ReplicaKey, ok bool) {
	name := path.Base(path.Dir(dir)) + "/" + path.Base(dir)
	if _, err := fmt.Sscanf(name, "%d/%d-%d", &key.Shard.Stream, &key.Shard.Number, &key.Replica); err != nil {
		return key, false
	}
	return key, key.String() == name
}
