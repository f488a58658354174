package recordlog

import (
	"errors"
	"io/fs"
	"log/slog"
	"path"
	"strconv"

	"shardstream/internal/wait"
)

// Unlinking a large file can take many milliseconds, and a replica can have
// thousands of files. Waiting that long would stall the flusher, and then puts
// to all shards. So discard only renames files into removed/, and runUnlink
// deletes them in the background.

func (l *Log) removedDir() string { return path.Join(l.cfg.Dir, "removed") }

// discard schedules a segment or a replica's directory for deletion. The error
// matches fs.ErrNotExist if name is missing.
func (l *Log) discard(name string) error {
	err := l.fs.Mkdir(l.removedDir())
	if err == nil {
		err = l.fs.Rename(name, path.Join(l.removedDir(), strconv.FormatInt(l.removedNumber.Add(1), 10)))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		// The rename fails if the disk is full or shards/ is on another disk.
		err = l.unlink(name)
	}
	if err == nil {
		l.syncLater(path.Dir(name)) // the next checkpoint must make the removal durable
	}
	wait.Wake(l.unlinkNow)
	return err
}

// unlink removes a file, or a directory of files.
func (l *Log) unlink(name string) error {
	e, err := l.fs.Stat(name)
	if err != nil {
		return err
	}
	if e.Dir {
		return removeDir(l.fs, name)
	}
	return l.fs.Remove(name)
}

// countRemoved advances removedNumber past the names that a previous process
// left in removed/.
func (l *Log) countRemoved() error {
	entries, err := l.fs.List(l.removedDir())
	if err != nil {
		return ignoreMissing(err)
	}
	for _, e := range entries {
		if n, err := strconv.ParseInt(e.Name, 10, 64); err == nil {
			l.removedNumber.Store(max(l.removedNumber.Load(), n))
		}
	}
	return nil
}

// runUnlink empties removed/ after Open and after each discard.
func (l *Log) runUnlink(stop <-chan struct{}) {
	for {
		entries, err := l.fs.List(l.removedDir())
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			l.logger.Error("can't list the files in removed/", slog.Any("error", err))
		}
		for _, e := range entries {
			if wait.IsClosed(stop) {
				return // the next process deletes the rest
			}
			if err := l.unlink(path.Join(l.removedDir(), e.Name)); err != nil {
				l.logger.Error("can't delete a file in removed/", slog.String("name", e.Name), slog.Any("error", err))
			}
		}
		select {
		case <-stop:
			return
		case <-l.unlinkNow:
		}
	}
}
