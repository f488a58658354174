package recordlog

import (
	"errors"
	"io/fs"
	"log/slog"
	"path"
	"strconv"

	"golang.org/x/sys/unix"
)

// toTrash moves a file or directory to trash/, because the log must not delete it (I16). If shards/
// is on another disk, toTrash uses shards/trash/.
func (l *Log) toTrash(name, as string) error {
	err := l.moveBelow(l.cfg.Dir, name, as)
	if errors.Is(err, unix.EXDEV) {
		err = l.moveBelow(path.Join(l.cfg.Dir, "shards"), name, as)
	}
	return err
}

// moveBelow moves a file or directory into dir/trash/, under an unused name.
func (l *Log) moveBelow(dir, name, as string) error {
	trash := path.Join(dir, "trash")
	if err := l.fs.Mkdir(trash); err != nil {
		return err
	}
	// Sync even if trash/ existed: an earlier sync may have failed on a full disk.
	if err := l.fs.SyncDir(dir); err != nil {
		return err
	}
	to := path.Join(trash, as)
	for n := 1; ; n++ {
		if _, err := l.fs.Stat(to); errors.Is(err, fs.ErrNotExist) {
			break
		} else if err != nil {
			return err
		}
		to = path.Join(trash, as+"-"+strconv.Itoa(n))
	}
	if err := l.fs.Rename(name, to); err != nil {
		return err
	}
	l.logger.Warn("moved files that the record log no longer uses to trash", slog.String("from", name), slog.String("to", to))
	return l.syncTrash(name)
}

// syncTrash makes the move of a file or directory to trash/ durable.
func (l *Log) syncTrash(name string) error {
	for _, dir := range []string{path.Join(l.cfg.Dir, "trash"), path.Join(l.cfg.Dir, "shards", "trash"), path.Dir(name)} {
		if err := l.fs.SyncDir(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
