package recordlog

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"sort"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// This file is the step of recovery after the replay (replay.go). It compares what each replica should have with what the
// journal and the segment files really have, and records the difference as corruption.

// reconcile returns the replica's batches to restore from the journal, in offset
// order. It records missing and unreadable batches as damage.
func (s *state) reconcile(r *rebuilt) (live []pendingBatch) {
	m := &r.meta
	m.flushed = max(m.flushed, m.start)
	// A journal of an older release can have a batch twice, and after newer batches. Sort by offset, with intact copies first.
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
	// end is the offset up to which the records are accounted for, and after is the arrival time of the last intact batch.
	end := m.flushed
	missing := func(to stream.Offset, d Corruption) {
		s.addCorruption(m, end, to, d)
		end = max(end, to)
	}
	after := int64(0)
	if n := len(m.segs); n > 0 {
		after = m.segs[n-1].lastMs
	}
	if r.truncated {
		m.lastMs = after
	}
	for _, p := range r.pending {
		e := &p.entry
		where := Corruption{File: s.scan.files[p.file].name, Pos: p.pos, AfterMs: after, BeforeMs: p.arrival}
		if e.end <= end {
			m.noteTrimmed(e, p.arrival)
			continue
		}
		if e.base > end {
			where.Reason = "the records are missing from the journal"
			missing(e.base, where)
		}
		// A batch may begin before end only if the log start lies inside the batch.
		overlaps := e.base < end && end > m.start
		if p.lost || overlaps {
			where.Reason = "a batch in the journal fails its checksum"
			missing(e.end, where)
			continue
		}
		after, end = p.arrival, e.end
		live = append(live, p)
	}
	if end < m.end {
		missing(m.end, Corruption{File: "journal", AfterMs: after, Reason: "the records are missing from the journal"})
	}
	if r.suspect {
		// No later batch has shown that the lost frames had nothing of this replica. Mark as many offsets as those frames could
		// have held, and move that range behind the batches that were found, so that no offset is used twice (I4).
		d := r.suspectAt
		d.Range = stream.OffsetRange{Start: max(end, d.Range.Start), End: max(end, d.Range.Start) + d.Range.End - d.Range.Start}
		d.AfterMs = after
		missing(d.Range.End, d)
		if r.suspectTruncation {
			d.AfterMs, d.Reason = 0, "an unreadable journal frame may have replaced these records"
			// addCorruption skips ranges that are already damaged. Hide the damage in segments from it, because such damage
			// ends if the segment reads back, whereas these records would stay doubtful.
			inSegments := slices.DeleteFunc(slices.Clone(m.corruption), func(d Corruption) bool { return !d.inSegment() })
			m.corruption = slices.DeleteFunc(m.corruption, Corruption.inSegment)
			s.addCorruption(m, r.suspectHW, r.suspectEnd, d)
			m.corruption = append(m.corruption, inSegments...)
		}
	}
	m.end = end
	sort.SliceStable(m.corruption, func(i, j int) bool { return m.corruption[i].Range.Start < m.corruption[j].Range.Start })
	return live
}

// addCorruption records the offsets [from, to) as damage, unless they are trimmed, holes or known damage.
func (s *state) addCorruption(m *replicaMeta, from, to stream.Offset, d Corruption) {
	for _, lost := range subtract(stream.OffsetRange{Start: max(from, m.start), End: to}, m.holes, m.corruption) {
		d.Key, d.Range = m.key, lost
		m.corruption = appendCorruption(m.corruption, d)
		s.report.Corruption = appendCorruption(s.report.Corruption, d)
	}
}

// appendCorruption extends the last range if d continues it with the same cause, as the batches of one block do.
func appendCorruption(all []Corruption, d Corruption) []Corruption {
	if n := len(all); n > 0 {
		last := &all[n-1]
		hasSameCause := last.Key == d.Key && last.File == d.File && last.Pos == d.Pos && last.Reason == d.Reason
		if hasSameCause && last.Range.End == d.Range.Start {
			last.Range.End = d.Range.End
			return all
		}
	}
	return append(all, d)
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
func subtract(r stream.OffsetRange, holes []stream.OffsetRange, corruption []Corruption) (rest []stream.OffsetRange) {
	covered := slices.Clone(holes)
	for _, d := range corruption {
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
		name, info, err := s.stat(m.key, seg)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		truncateAt := seg.end
		if i == len(m.segs)-1 && r.truncated {
			truncateAt = min(seg.end, max(m.flushed, seg.base))
		}
		if err == nil && info.Size >= seg.bytes && truncateAt == seg.end {
			continue
		}
		d := Corruption{Key: m.key, File: name, AfterMs: seg.firstMs, BeforeMs: seg.lastMs, Reason: fileMissing}
		from := seg.base
		seg.sealed = seg.sealed || err != nil // new batches go to another file
		if err == nil {
			d.Reason = "the file is too short"
			if from, d.Pos, err = s.readableUntil(name, m.key, seg, truncateAt); err != nil {
				return err
			}
		}
		seg.end = truncateAt
		s.addCorruption(m, from, truncateAt, d)
	}
	return nil
}

// stat returns the path and the size of a segment's file. It asks once for each shared file.
func (s *state) stat(key stream.ReplicaKey, seg *segment) (string, vfs.Entry, error) {
	if info, ok := s.shared[seg.shared]; ok {
		return info.Name, info, nil
	}
	name := seg.path(s.dir, key)
	info, err := s.fs.Stat(name)
	if err == nil && seg.shared != 0 {
		s.shared[seg.shared] = vfs.Entry{Name: name, Size: info.Size}
	}
	return name, info, err
}

// readableUntil returns the end offset and the end position of the last readable batch before truncateAt. If truncateAt is
// inside the segment, it updates seg to end at that position.
func (s *state) readableUntil(name string, key stream.ReplicaKey, seg *segment, truncateAt stream.Offset) (_ stream.Offset, _ int64, err error) {
	f, err := s.fs.Open(name, vfs.ReadOnly)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	sc := newScanner(f, key, *seg)
	sc.reuse = true
	last, end := fileEnd{bytes: int64(seg.pos), arrival: seg.firstMs}, seg.base
	for end < truncateAt {
		step := sc.step()
		if step.batch == nil || step.batch.Base() >= truncateAt {
			break
		}
		last, end = sc.endHere(), step.batch.End()
	}
	if truncateAt < seg.end {
		// If a read error has hidden the batches before the cut, truncating here would destroy them. load decides (I27).
		if end < truncateAt {
			s.failed = cmp.Or(s.failed, sc.bad)
		}
		seg.endAt(last)
		seg.sealed = false
	}
	return end, last.bytes, nil
}
