package recordlog

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"shardstream/broker/storage/recordlog/vfs"
)

// This file prepares the journal's files for writing, in a new log or after recovery. A standby file
// is an allocated file that waits to become the journal's next file.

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
	if err := j.roll(minStandbySize, false); err != nil {
		return err
	}
	return writeManifest(l.fs, l.journalDir(), &manifest{version: formatVersion, uuid: j.uuid, firstFile: j.seq, firstFrame: 1})
}

// takeStandbys reuses the previous process's standby files and removes its
// unfinished files.
func (l *Log) takeStandbys() error {
	entries, err := l.fs.List(l.journalDir())
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := path.Join(l.journalDir(), e.Name)
		switch {
		case isStandbyName(e.Name) && e.Size >= minStandbySize:
			l.journal.standbys = append(l.journal.standbys, standbyFile{e.Name, e.Size / pageSize * pageSize})
			var n int64
			if _, err := fmt.Sscanf(e.Name, "spare-%d.log", &n); err == nil {
				l.standbyNumber.Store(max(l.standbyNumber.Load(), n))
			}
		case isStandbyName(e.Name), strings.HasSuffix(e.Name, ".tmp"):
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
	j.uuid = s.manifest.uuid
	j.frame, j.prev = s.frame, s.crc
	j.synced, j.durable = s.frame, s.frame
	j.empty.Store(false) // the last frame may still need an empty frame after it
	for _, seq := range s.report.corruptFiles {
		j.keep[seq] = true
	}
	files := s.scan.files
	for _, f := range files {
		if f.failed != nil {
			j.keep[f.seq] = true // never reuse a bad sector
		}
		if f.shortened { // restore the size: the next recovery needs it too, and END will no longer have it
			if err := errors.Join(f.file.Truncate(f.size), f.file.Sync()); err != nil {
				return err
			}
		}
	}
	used := len(files) // how many files there are up to the last frame
	for used > 0 && s.fileHas[files[used-1].seq] == 0 {
		used--
	}
	// The marker must not name a surplus file when that file becomes a standby file.
	if err := errors.Join(j.markNewest(files[min(used, len(files)-1)].seq), l.fs.SyncDir(l.journalDir())); err != nil {
		return err
	}
	// Turn unneeded files into standby files: surplus files after the last frame, and old
	// files that an interrupted checkpoint did not retire.
	if err := l.reuseLeftovers(s, used); err != nil {
		return err
	}
	// List the used files with their first frames. A file without a frame gets the first frame of its successor.
	next := s.frame + 1
	for i := used - 1; i >= 0; i-- {
		next = cmp.Or(s.fileHas[files[i].seq], next)
		j.files = append(j.files, journalFile{files[i].seq, files[i].size, next})
	}
	slices.Reverse(j.files)
	if used < len(files) {
		// The next file has no durable frame. Keep the file's name, because the manifest may refer
		// to it.
		return l.continueIn(s, files[used], 0)
	}
	j.seq = files[used-1].seq
	err := j.roll(minStandbySize, false)
	if !vfs.IsNoSpace(err) {
		return err
	}
	l.setFull(err)
	j.files = j.files[:used-1]
	return l.continueIn(s, files[used-1], s.endPos)
}

// continueIn makes the journal continue at pos in an existing file.
func (l *Log) continueIn(s *state, f scanFile, pos int64) error {
	file, err := l.fs.Open(f.name, vfs.Write|vfs.Direct|vfs.Pinned)
	if err != nil {
		return err
	}
	j := l.journal
	j.file, j.seq = file, f.seq
	j.size, j.pos = f.size, pos
	first := cmp.Or(s.fileHas[f.seq], j.frame+1)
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

// reuseLeftovers renames the journal files that recovery no longer needs to standby files.
func (l *Log) reuseLeftovers(s *state, used int) error {
	entries, err := l.fs.List(l.journalDir())
	if err != nil {
		return err
	}
	for _, e := range entries {
		seq, ok := parseJournalName(e.Name)
		// The range includes the file after the used ones, in which continueJournal may continue.
		inUse := seq >= s.manifest.firstFile && seq <= s.manifest.firstFile+uint64(used)
		if !ok || inUse {
			continue
		}
		standby := standbyFile{fmt.Sprintf("spare-%d.log", l.standbyNumber.Add(1)), e.Size / pageSize * pageSize}
		if err := l.fs.Rename(path.Join(l.journalDir(), e.Name), path.Join(l.journalDir(), standby.name)); err != nil {
			return err
		}
		l.journal.standbys = append(l.journal.standbys, standby)
	}
	return nil
}
