package recordlog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/internal/wait"
	"shardstream/stream"
)

// The journal reuses its files. Syncing an overwrite takes half as long as syncing the first write
// to a block, because the file system has no metadata to write. A new file only reserves its blocks:
// filling it with zeros would keep the disk busy for seconds, and delay every frame.

const (
	// firstFileSize is the usual size in bytes of a file that roll creates when no standby file is ready.
	// The file is small because Open or the writer may have to wait for zeros: see allocate.
	firstFileSize  = 4 << 20
	lazyFileSize   = 512 << 10 // replaces firstFileSize for the first file of a lazy log
	lazyFiles      = 2         // how many files a lazy log fills before it prepares standby files
	minStandbySize = 64 << 10
	zeroChunk      = 1 << 20
	// zeroAhead is the number of zeros that follow a small frame in a new file. A larger value makes
	// that frame slower, and a smaller value makes more frames wait for metadata.
	zeroAhead = 128 << 10
)

func journalName(seq uint64) string { return fmt.Sprintf("J-%012d.log", seq) }

func parseJournalName(name string) (seq uint64, ok bool) {
	seq, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimPrefix(name, "J-"), ".log"), 10, 64)
	return seq, err == nil && name == journalName(seq)
}

// newestPrefix and a journal file's number form the name of an empty file, the marker. It shows that
// the journal reaches this file. Otherwise recovery could not notice that the newest file is gone (I13).
const newestPrefix = "NEWEST-"

func parseMarkerName(name string) (seq uint64, ok bool) {
	digits, found := strings.CutPrefix(name, newestPrefix)
	seq, err := strconv.ParseUint(digits, 10, 64)
	return seq, found && err == nil
}

// markNewest moves the marker to a journal file whose name is durable. A marker that names an older
// file does no harm, so markNewest needs no sync, and gives up on a full disk.
func (j *journal) markNewest(seq uint64) error {
	fsys, dir := j.log.fs, j.log.journalDir()
	name := path.Join(dir, newestPrefix+strconv.FormatUint(seq, 10))
	entries, err := fsys.List(dir)
	if i := slices.IndexFunc(entries, func(e vfs.Entry) bool { _, ok := parseMarkerName(e.Name); return ok }); i >= 0 {
		if old := path.Join(dir, entries[i].Name); old != name {
			err = fsys.Rename(old, name)
		}
	} else if err == nil {
		var file vfs.File
		if file, err = fsys.Open(name, vfs.Write|vfs.Create); err == nil {
			err = file.Close()
		}
	}
	if vfs.IsNoSpace(err) {
		return nil
	}
	return err
}

func isStandbyName(name string) bool {
	return strings.HasPrefix(name, "spare-") && strings.HasSuffix(name, ".log")
}

// roll switches to the next journal file, which must have at least need bytes. It takes the first of these that it can get:
//   - a standby file, as long as another one remains for a full disk;
//   - a new file;
//   - the last standby file;
//   - a small new file, with space from the ballast.
//
// If there is none, roll waits for space and tries again. Without mayWait, it fails as soon as it can't create the new file.
func (j *journal) roll(need int64, mayWait bool) error {
	size := min(j.log.cfg.JournalFileSize, firstFileSize)
	if j.log.cfg.Lazy && j.seq == 0 {
		size = min(size, lazyFileSize)
	}
	standby, ok := j.takeStandby(need, 1)
	for !ok {
		var err error
		standby, err = j.createStandby(max(roundUp(need), size))
		if err == nil {
			break
		}
		if !vfs.IsNoSpace(err) || !mayWait {
			return err
		}
		// The disk is full, so refuse new appends. Use the last standby file for the
		// queued appends and for the ops that free space: checkpoints, trims and
		// drops.
		j.log.setFull(err)
		j.log.wakeFlusher()
		if standby, ok = j.takeStandby(need, 0); ok {
			break
		}
		if j.log.spend("journal", func() (err error) { standby, err = j.createStandby(max(need, minStandbySize)); return err }) == nil {
			break
		}
		if err := j.waitForSpace(); err != nil {
			return err
		}
		standby, ok = j.takeStandby(need, 0)
	}
	dir, seq := j.log.journalDir(), j.seq+1
	name := path.Join(dir, journalName(seq))
	rename := func() error { return j.log.fs.Rename(path.Join(dir, standby.name), name) }
	var file vfs.File
	// The new name may need disk space, and the other steps need a file descriptor.
	for i, step := range []func() error{
		func() error { return j.log.spend("journal", rename) },
		func() error { return j.log.fs.SyncDir(dir) },
		func() error { return j.markNewest(seq) },
		func() (err error) { file, err = j.log.fs.Open(name, vfs.Write|vfs.Direct|vfs.Pinned); return err },
	} {
		for err := step(); err != nil; err = step() {
			if i == 0 && errors.Is(err, fs.ErrNotExist) {
				return j.roll(need, mayWait) // somebody has deleted the standby file
			}
			if !vfs.IsNoSpace(err) || !mayWait {
				return err
			}
			j.log.setFull(err)
			if err := j.waitForSpace(); err != nil {
				return err
			}
		}
	}
	j.setStarved(false)
	if j.file != nil {
		if err := j.file.Close(); err != nil {
			return errors.Join(err, file.Close())
		}
	}
	j.file, j.size, j.pos, j.seq = zeroIfNew(file, standby.size), standby.size, 0, seq
	j.mu.Lock()
	j.files = append(j.files, journalFile{seq, standby.size, j.frame + 1})
	j.mu.Unlock()
	wait.Wake(j.prepare)
	j.log.wakeFlusher()
	return nil
}

// waitForSpace waits until the writer should try again. The queued ops stay queued.
func (j *journal) waitForSpace() error {
	j.setStarved(true)
	j.setWriteBegan(time.Time{})
	select {
	case <-j.freed:
	case <-j.log.stop:
	case <-time.After(j.log.cfg.flushTick):
	}
	j.setWriteBegan(time.Now())
	return j.stopped()
}

// stopped returns an error if the writer must stop waiting for space. Close must end that wait,
// because Close waits for the flusher, which may wait for the writer.
func (j *journal) stopped() error {
	if wait.IsClosed(j.log.stop) {
		return cmp.Or[error](j.err(), stream.Errorf(stream.DiskFull, "recordlog.Close", "the disk is full, so the queued entries were not written"))
	}
	return j.err()
}

// takeStandby removes and returns a standby file of at least need bytes. It returns
// false if there is none, or if fewer than leave standby files would remain.
func (j *journal) takeStandby(need int64, leave int) (standbyFile, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.standbys) <= leave {
		return standbyFile{}, false
	}
	for i, s := range j.standbys {
		if s.size >= need {
			j.standbys = append(j.standbys[:i], j.standbys[i+1:]...)
			return s, true
		}
	}
	return standbyFile{}, false
}

// createStandby creates a standby file and syncs it, but not its directory.
// It removes the file after an error.
func (j *journal) createStandby(size int64) (s standbyFile, err error) {
	size = roundUp(size)
	s = standbyFile{fmt.Sprintf("spare-%d.log", j.log.standbyNumber.Add(1)), size}
	name := path.Join(j.log.journalDir(), s.name)
	file, err := j.log.fs.Open(name, vfs.Write|vfs.Create|vfs.Direct)
	if err != nil {
		return s, err
	}
	if err = allocate(file, size); err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		if rm := j.log.fs.Remove(name); rm != nil && !errors.Is(rm, fs.ErrNotExist) {
			err = errors.Join(err, rm)
		}
		return s, err
	}
	j.log.journalDisk.free.Add(-size)
	return s, nil
}

// allocate reserves the blocks of an empty file, so that frames find space on a full disk. It writes
// zeros if the file system offers no other way.
func allocate(file vfs.File, size int64) (err error) {
	if err := vfs.Allocate(file, size); !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	zeros := alignedBuffer(int(min(size, zeroChunk)))
	for at := int64(0); at < size && err == nil; at += int64(len(zeros)) {
		_, err = file.WriteAt(zeros[:min(int64(len(zeros)), size-at)], at)
	}
	return err
}

// newFile is a journal file in its first use. A small frame that reaches unwritten blocks also
// writes the next blocks, so that the following frames overwrite them. A large frame does not,
// because the zeros would cost more than the metadata. Neither does the frame after it, which
// is usually the empty frame before the next large one. The frames must come in ascending order.
type newFile struct {
	vfs.File
	size       int64
	written    int64 // end of the zeros
	zeros      []byte
	afterLarge bool
}

// zeroIfNew returns a newFile, unless the file had frames near its end. A wrong guess only costs
// time.
func zeroIfNew(file vfs.File, size int64) vfs.File {
	page := alignedBuffer(pageSize)
	// Sample one page at three quarters of the file. A file that was filled before has frames there.
	_, err := file.ReadAt(page, size*3/4/pageSize*pageSize)
	if err != nil || slices.ContainsFunc(page, func(b byte) bool { return b != 0 }) {
		return file
	}
	return &newFile{File: file, size: size, zeros: alignedBuffer(int(min(size, zeroAhead)))}
}

func (f *newFile) WriteAt(frame []byte, pos int64) (int, error) {
	n, err := f.File.WriteAt(frame, pos)
	isLarge := n > zeroAhead/4
	if end := pos + int64(n); err == nil && !isLarge && !f.afterLarge && end > f.written && end < f.size {
		f.written = min(end+zeroAhead, f.size)
		_, err = f.File.WriteAt(f.zeros[:f.written-end], end)
	}
	f.afterLarge = isLarge
	return n, err
}

// roundTrips estimates how many consecutive requests to the disk will make a frame durable. If the frame reaches unwritten
// blocks, the file system also writes its own journal, and then a commit record.
func roundTrips(file vfs.File, frameEnd int64) int {
	if f, isNew := file.(*newFile); isNew && frameEnd > f.written {
		return 3
	}
	return 1
}

// standbysWanted is the number of standby files to keep: one for the next roll, and
// one for a full disk.
const standbysWanted = 2

// prepareStandbys creates standby files in the background, up to standbysWanted.
func (j *journal) prepareStandbys(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-j.prepare:
		}
		if !j.needsStandby() {
			continue
		}
		s, err := j.createStandby(j.log.cfg.JournalFileSize)
		if vfs.IsNoSpace(err) {
			j.log.setFull(err)
			continue
		}
		if err != nil {
			j.fail(err)
			return
		}
		j.mu.Lock()
		j.standbys = append(j.standbys, s)
		j.mu.Unlock()
		wait.Wake(j.freed)
		wait.Wake(j.prepare) // another standby file may be missing
	}
}

// needsStandby reports whether a standby file is missing, and the disk has the free bytes for it.
func (j *journal) needsStandby() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.failed != nil || (j.log.cfg.Lazy && j.files[len(j.files)-1].seq <= lazyFiles) {
		return false
	}
	missing := standbysWanted
	for _, s := range j.standbys {
		if s.size >= j.log.cfg.JournalFileSize {
			missing--
		}
	}
	return missing > 0 && j.log.spaceLeft() >= j.log.cfg.JournalFileSize
}

// retire frees the journal files before first, after a checkpoint. It moves damaged files to trash/,
// and keeps as many standby files as the journal will fill before its next checkpoint. If the disk is almost
// full, it keeps only a few. It deletes the rest.
func (j *journal) retire(first uint64) error {
	j.mu.Lock()
	n := 0
	for n < len(j.files)-1 && j.files[n].seq < first {
		n++
	}
	old := append([]journalFile(nil), j.files[:n]...)
	j.files = append([]journalFile(nil), j.files[n:]...)
	j.mu.Unlock()
	dir, keep := j.log.journalDir(), standbysWanted+1
	// The next checkpoint begins at half of the budget. Keep enough files to get there.
	if cfg := j.log.cfg; j.log.spaceLeft() > cfg.JournalBudget {
		keep += int(max(0, cfg.JournalBudget/2-j.liveBytes())/cfg.JournalFileSize) + 1
	}
	for _, f := range old {
		name := path.Join(dir, journalName(f.seq))
		if j.keep[f.seq] {
			// Keep a damaged file as evidence. If the disk is too full to move it,
			// still free the other files.
			if err := j.log.toTrash(name, "journal-"+journalName(f.seq)); err != nil && !vfs.IsNoSpace(err) {
				return err
			}
			continue
		}
		j.mu.Lock()
		// Only a file of the usual size is reused, and none that may still have purged records.
		enough := f.size != j.log.cfg.JournalFileSize || len(j.standbys) >= keep || f.seq <= j.log.purges.lastFile
		j.mu.Unlock()
		if enough {
			if err := j.log.fs.Remove(name); err != nil {
				return err
			}
			continue
		}
		s := standbyFile{fmt.Sprintf("spare-%d.log", j.log.standbyNumber.Add(1)), f.size}
		if err := j.log.fs.Rename(name, path.Join(dir, s.name)); err != nil {
			return err
		}
		j.mu.Lock()
		j.standbys = append(j.standbys, s)
		j.mu.Unlock()
	}
	wait.Wake(j.freed)
	if len(old) == 0 {
		return nil
	}
	return j.log.fs.SyncDir(dir)
}

func roundUp(n int64) int64 { return (n + pageSize - 1) / pageSize * pageSize }
