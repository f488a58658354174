package recordlog

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// VerifyReport describes what Verify checked and the faults that it found.
type VerifyReport struct {
	Recovery   RecoveryReport // what Open would find in the journal
	Replicas   int
	Segments   int
	Batches    int64
	Bytes      int64        // segment bytes verified
	Corruption []Corruption // records that are lost
	Problems   []string     // faults without a range of records, such as a bad index or an unknown file
}

// OK reports whether Verify found no faults. A torn last frame is not a fault.
func (r *VerifyReport) OK() bool { return len(r.Corruption) == 0 && len(r.Problems) == 0 }

// Verify checks the data directory of a stopped node for bad checksums and
// missing records. It changes nothing. If progress is not nil, it receives the
// number of segment bytes read and their total. Verify lists bad data in the
// report, and returns an error only if it cannot finish the check.
func Verify(dir string, fsys vfs.FS, progress func(done, total int64)) (VerifyReport, error) {
	fsys = cmp.Or[vfs.FS](fsys, vfs.Disk{})
	var report VerifyReport
	if _, err := fsys.Stat(path.Join(dir, "journal")); err != nil {
		return report, stream.Errorf(stream.NotFound, "recordlog.Verify", "%s is not the data directory of a node: %w", dir, err)
	}
	s, err := loadState(fsys, dir, false)
	if err != nil {
		return report, err
	}
	if s == nil {
		report.Problems = []string{path.Join(dir, "journal") + " is empty, so any records of this node are missing: check the disk and its mounts"}
		return report, nil
	}
	defer func() { _ = s.scan.close() }() // the files are read-only
	v := verifier{fs: fsys, dir: dir, report: &report, progress: progress}
	var replicas []*rebuilt
	for _, r := range s.replicas {
		r.meta.corruption = slices.DeleteFunc(r.meta.corruption, r.meta.canRecheck) // the checks below find what is left of it
		if err := s.checkSegments(r); err != nil {
			return report, err
		}
		s.reconcile(r)
		for _, seg := range r.meta.segs {
			v.total += seg.size()
		}
		replicas = append(replicas, r)
	}
	slices.SortFunc(replicas, func(a, b *rebuilt) int { return compareKeys(a.meta.key, b.meta.key) })
	for _, r := range replicas {
		report.Replicas++
		report.Batches += int64(len(r.pending))
		report.Corruption = append(report.Corruption, r.meta.corruption...)
		for _, seg := range r.meta.segs {
			if err := v.segment(&r.meta, seg); err != nil {
				return report, err
			}
		}
	}
	for _, name := range s.report.ManifestCopies {
		v.problem("%s: this copy of the manifest is damaged", name)
	}
	if n := s.report.RepairedFrames; n > 0 {
		v.problem("%d journal frames have a damaged head, but its second copy is readable", n)
	}
	if err := cmp.Or(s.scan.unsure(), s.failed); err != nil {
		v.problem("%v: check the disk; if the error stays, run: shardstream log give-up %s", err, dir)
	}
	if n := s.report.CorruptFrames; n > 0 && len(s.replicas) == 0 {
		v.problem("%d journal frames are lost, with all replicas that they had", n)
	}
	report.Recovery = s.report
	return report, v.unmentioned(s)
}

// canRecheck reports whether reading the segments shows if damage still exists.
func (m *replicaMeta) canRecheck(d Corruption) bool {
	return d.inSegment() && slices.ContainsFunc(m.segs, func(s segment) bool { return s.base <= d.Range.Start && d.Range.End <= s.end })
}

type verifier struct {
	fs          vfs.FS
	dir         string
	report      *VerifyReport
	progress    func(done, total int64)
	done, total int64
}

func (v *verifier) problem(format string, args ...any) {
	v.report.Problems = append(v.report.Problems, fmt.Sprintf(format, args...))
}

func (v *verifier) segment(m *replicaMeta, seg segment) (err error) {
	name := seg.path(v.dir, m.key)
	v.report.Segments++
	f, err := v.fs.Open(name, vfs.ReadOnly)
	if err != nil {
		if ignoreMissing(err) == nil {
			return nil // checkSegments has reported the missing file
		}
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if seg.shared == 0 {
		v.headerAndIndex(f, name, m.key, seg)
	}
	corruption, _ := scrubFile(f, m.key, seg, func(bytes int64) bool {
		v.done += bytes
		v.report.Bytes += bytes
		if v.progress != nil {
			v.progress(v.done, v.total)
		}
		return true
	})
	for _, d := range corruption {
		for _, lost := range subtract(stream.OffsetRange{Start: max(d.Range.Start, m.start), End: d.Range.End}, m.holes, m.corruption) {
			d.File, d.Range = name, lost
			v.report.Corruption = append(v.report.Corruption, d)
		}
	}
	return nil
}

func (v *verifier) headerAndIndex(f vfs.File, name string, key stream.ReplicaKey, seg segment) {
	header := make([]byte, pageSize)
	if _, err := f.ReadAt(header, 0); err != nil {
		v.problem("%s: %v", name, err)
	} else if err := checkSegmentHeader(header, key, seg.base); err != nil {
		v.problem("%s: %v", name, err)
	}
	if seg.sealed {
		if _, ok := readIndex(f, seg); !ok {
			v.problem("%s: the index is damaged; the node rebuilds it on demand", name)
		}
	}
}

// unmentioned reports the directories in shards/ that belong to no known
// replica.
func (v *verifier) unmentioned(s *state) error {
	streams, err := listStreams(v.fs, v.dir)
	if err != nil {
		return err
	}
	for _, streamDir := range streams {
		replicas, err := v.fs.List(streamDir)
		if err != nil {
			return err
		}
		for _, rep := range replicas {
			dir := path.Join(streamDir, rep.Name)
			key, ok := parseReplicaDir(dir)
			isKnown := ok && (s.replicas[key] != nil || s.dropped[key])
			if !isKnown {
				v.problem("%s: unknown replica; the next start moves it to trash/", dir)
			}
		}
	}
	return nil
}
