package recordlog

import (
	"cmp"
	"errors"
	"log/slog"
	"path"

	"shardstream/broker/storage/recordlog/vfs"
)

// Free bytes do not prove that a write succeeds, because inodes or a quota can be exhausted. So the log tries a write.

const (
	probeName = "probe.tmp"
	// Without fallocate, a probe must write zeros. After such a probe has failed, probeDisks skips one check of the free space
	// for each probeBytesPerCheck bytes that the probe wrote, which limits the wasted writes.
	probeBytesPerCheck = 8 << 20
)

// WriteError returns why the log can't write to a disk that has enough free bytes, or nil.
func (l *Log) WriteError() error { return *l.writeError.Load() }

func (l *Log) setWriteError(err error) {
	previous := l.writeError.Swap(&err)
	if err != nil && (previous == nil || *previous == nil) {
		l.logger.Warn("writes fail although the disk has free bytes: check its inodes (df -i) and quotas", slog.Any("error", err))
	}
}

// probeDisks clears l.full if writes succeed again, and returns the new result of WriteError. It writes nothing to healthy disks.
func (l *Log) probeDisks() error {
	if l.full.Load() {
		if l.probeBackoff.Load() > 0 {
			l.probeBackoff.Add(-1)
			return l.WriteError()
		}
		if err := l.probeNextWrites(); err != nil {
			return err
		}
		l.full.Store(false)
	}
	// A lack of inodes alone stops no appends, because the existing files can still grow.
	for _, d := range l.disks {
		if vfs.OutOfInodes(l.fs, d.folder) {
			return l.probe(d.folder, pageSize)
		}
	}
	return nil
}

// probeNextWrites tries writes as large as those that the log makes as soon as it accepts appends.
func (l *Log) probeNextWrites() error {
	size := min(spillChunk, l.cfg.JournalFileSize)
	if err := l.probe(path.Join(l.cfg.Dir, "shards"), size); err != nil {
		return err
	}
	if l.journal.needsStandby() {
		size = l.cfg.JournalFileSize
	}
	return l.probe(l.journalDir(), size)
}

// probe creates and removes a file. It returns only a lack of space, and leaves other errors to the writes that matter (I15).
func (l *Log) probe(folder string, size int64) error {
	name := path.Join(folder, probeName)
	file, err := l.fs.Open(name, vfs.Write|vfs.Create)
	if err == nil {
		err = vfs.Allocate(file, size)
		writesZeros := errors.Is(err, errors.ErrUnsupported)
		if writesZeros {
			err = allocate(file, size)
		}
		err = cmp.Or(err, file.Close())
		if writesZeros && vfs.IsFull(err) {
			written, _ := l.fs.Stat(name) // after an error, the size is 0
			l.probeBackoff.Store(written.Size / probeBytesPerCheck)
		}
		_ = l.fs.Remove(name) // the next probe reuses a leftover
	}
	if !vfs.IsFull(err) {
		return nil
	}
	return vfs.ExplainFull(l.fs, err)
}
