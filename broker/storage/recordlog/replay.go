package recordlog

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sort"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// Recovery rebuilds each replica from the manifest, and from the journal's frames after it.
//
// A frame is lost if it was durable, but both copies of its directory are unreadable. It may have held
// batches, or a truncation (a cut), of any replica. So all replicas become suspect, until a later batch
// proves that a replica has lost nothing. reconcile reports the remaining suspicions as corruption.

// rebuilt is a replica during recovery: its manifest entry plus the journal
// entries replayed so far.
type rebuilt struct {
	meta      replicaMeta
	pending   []pendingBatch
	end       stream.Offset // log end after the entries replayed so far
	truncated bool          // replay has applied a cut or Restart to meta
	known     uint64        // the manifest includes all frames up to this one; see replicaMeta.lastTruncation
	listed    stream.Offset // meta.epochs describes the records below this offset

	// suspect is set if an unreadable frame may have held batches of this replica.
	suspect      bool
	suspectEnd   stream.Offset // the log's end before that frame
	suspectEpoch stream.Epoch  // epoch of the record before suspectEnd; 0 if there is none
	suspectAt    Corruption    // what to report if the suspicion stays
	// A lost frame may also have held a cut, if the replica has adopted a newer epoch than that of its
	// last record. Such a cut is at or after suspectHW (I7).
	suspectTruncation bool
	suspectHW         stream.Offset
}

// pendingBatch locates a batch that recovery found in the journal.
type pendingBatch struct {
	entry   entry
	file    int   // index in journalScan.files
	pos     int64 // byte position in the file
	arrival int64
	lost    bool // the batch fails its checksum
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
	shared   map[uint32]vfs.Entry // path and size of the shared files, by number
	unnamed  rebuilt              // stands for the replicas that lost frames may have created
	fileHas  map[uint64]uint64    // number of the first frame in each non-empty journal file
	frame    uint64               // number of the last frame
	lastLost uint64               // number of the last frame that is wholly unreadable
	crc      uint32               // checksum of the last frame
	failed   error                // a failed read that makes a replayed cut remove too much
	endPos   int64                // file position after the last frame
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
		dropped: map[stream.ReplicaKey]bool{}, fileHas: map[uint64]uint64{}, shared: map[uint32]vfs.Entry{},
	}
	for _, meta := range m.replicas {
		s.replicas[meta.key] = &rebuilt{meta: meta, end: meta.end, known: meta.lastTruncation, listed: meta.end}
	}
	if s.scan, err = openScan(fsys, journal, m.uuid, m.firstFile, sync); err != nil {
		return nil, err
	}
	s.scan.report = &s.report
	s.scan.onFrame, s.scan.onLost = s.applyFrame, s.applyLost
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
	if shared, err := listShared(fsys, dir); err != nil {
		return err
	} else if len(shared) > 0 {
		return refuse("shared files")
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

// applyFrame replays the entries of a frame whose directory is intact.
func (s *state) applyFrame(f *scannedFrame) {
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
			// This entry creates the replica, or a lost frame has created it. In the latter case, the replica starts with the
			// suspicion that applyLost has collected in s.unnamed.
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
		case entryTruncate:
			r.applyTruncation(e.base, f.h.frame)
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
}

// judgeLoss updates the suspicion about a replica from e, one of its batches that follows a lost frame. frame is the number of
// e's frame.
func (r *rebuilt) judgeLoss(e *entry, frame uint64) {
	restarted := r.suspectEpoch == 0 && r.suspectEnd > 0                // empty since a Restart
	r.suspectTruncation = r.suspectTruncation || e.epoch > r.meta.epoch // the adoption is lost too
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
		r.meta.acceptLoss(stream.OffsetRange{Start: e.base, End: e.end})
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
	r.meta = replicaMeta{key: r.meta.key, epoch: r.meta.epoch, start: at, flushed: at, end: at, hw: at, lastTruncation: frame}
	r.truncated, r.suspect = true, false
	r.end, r.listed = at, 0
}

func (m *replicaMeta) acceptLoss(hole stream.OffsetRange) {
	if !known(hole, nil, m.holes) {
		m.holes = append(m.holes, hole)
		sort.Slice(m.holes, func(i, j int) bool { return m.holes[i].Start < m.holes[j].Start })
	}
	m.corruption = slices.DeleteFunc(m.corruption, func(d Corruption) bool { return known(d.Range, nil, m.holes) })
	m.end = max(m.end, hole.End)
}

// applyTruncation replays a cut. It discards the replayed batches after the offset, and
// cuts meta unless the manifest already includes the cut.
func (r *rebuilt) applyTruncation(to stream.Offset, frame uint64) {
	r.pending = slices.DeleteFunc(r.pending, func(p pendingBatch) bool { return p.entry.end > to })
	m := &r.meta
	if frame <= r.known {
		r.end = max(m.end, to) // a queued cut may have lowered m.end further
		return
	}
	m.lastTruncation, r.truncated = frame, true
	r.listed = min(r.listed, to)
	r.end = to
	m.flushed = min(m.flushed, to)
	m.end = min(m.end, to)
	m.hw = min(m.hw, to)
	m.holes, m.corruption = truncateRanges(m.holes, m.corruption, to)
	for len(m.epochs) > 0 && m.epochs[len(m.epochs)-1].First >= to {
		m.epochs = m.epochs[:len(m.epochs)-1]
	}
	for len(m.segs) > 0 && m.segs[len(m.segs)-1].base >= to {
		m.segs = m.segs[:len(m.segs)-1]
	}
}

// applyLost handles the durable frames from frame to last, which are wholly unreadable, and take about bytes at pos in a file.
// Any replica may have had batches in them, so it becomes suspect, unless the manifest already has the frames' result.
func (s *state) applyLost(frame, last uint64, file string, pos, bytes int64) {
	s.lastLost = last
	if seq, ok := parseJournalName(path.Base(file)); ok {
		s.addFrame(seq, frame)
	}
	s.endPos = pos + bytes // never overwrite the frame: the next recovery needs its size
	// Reserve an offset for each record that the frame could have held, so that the replica never
	// reuses an offset (I4).
	most := stream.Offset(bytes/stream.RecordHeaderSize + 1)
	for _, r := range append(slices.Collect(maps.Values(s.replicas)), &s.unnamed) {
		// The frame may have held a cut that the manifest includes, so discard the earlier batches that contradict the
		// manifest. If that cut was still queued during the checkpoint, r.known does not cover it, but r.listed does.
		r.pending = slices.DeleteFunc(r.pending, func(p pendingBatch) bool {
			return (frame <= r.known || p.entry.base < r.listed) && !r.meta.has(&p.entry)
		})
		if frame <= r.known {
			r.end = r.meta.end
		}
		if last <= r.known {
			continue
		}
		if r.suspect {
			r.suspectAt.Range.End += most
			r.suspectTruncation = r.suspectTruncation || r.meta.epoch > r.suspectEpoch
			continue
		}
		r.suspect = true
		r.suspectEnd, r.suspectEpoch = r.end, r.lastEpoch()
		r.suspectTruncation = r.meta.epoch > r.suspectEpoch
		r.suspectHW = r.meta.hw
		if frame <= r.known { // the manifest has the result of any cut in the frame
			r.suspectHW = r.end
		}
		r.suspectAt = Corruption{
			Key: r.meta.key, File: file, Pos: pos, Range: stream.OffsetRange{Start: r.end, End: r.end + most},
			Reason: fmt.Sprintf("journal frame %d is unreadable and may have held records of this replica", frame),
		}
	}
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
