// Package datadir does to a broker's data directory what operators and their machines do by mistake.
package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Copy copies a directory to a new path, and keeps its links. The broker must be stopped or frozen.
// To be quick, Copy omits the files that only reserve space.
func Copy(dir, to string) error {
	if err := copyOnce(dir, to); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return errors.Join(os.RemoveAll(to), copyOnce(dir, to)) // a signal takes a moment to freeze a process
}

func copyOnce(dir, to string) error {
	return filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		switch copied := to + strings.TrimPrefix(path, dir); {
		case err != nil || info.Name() == "BALLAST" || strings.HasPrefix(info.Name(), "spare-"):
			return err
		case info.IsDir():
			return os.Mkdir(copied, info.Mode())
		case info.Mode()&os.ModeSymlink != 0:
			target, err := os.Readlink(path)
			return errors.Join(err, os.Symlink(target, copied))
		default:
			content, err := os.ReadFile(path)
			return errors.Join(err, os.WriteFile(copied, content, info.Mode()))
		}
	})
}

// Replace removes dir, and moves another directory to its place.
func Replace(dir, with string) error {
	return errors.Join(os.RemoveAll(dir), os.Rename(with, dir))
}

// Swap moves the directory of a frozen broker away, and leaves a copy. So the broker's paths still work, and
// only its open files are in the wrong place. The function remove removes those files, and keeps what they
// have by then. The function restore puts that back, once the broker has ended.
func Swap(dir string) (remove, restore func() error, _ error) {
	moved, kept := dir+"-moved", dir+"-kept"
	remove = func() error { return errors.Join(Copy(moved, kept), os.RemoveAll(moved)) }
	restore = func() error { return Replace(dir, kept) }
	return remove, restore, errors.Join(os.Rename(dir, moved), Copy(moved, dir))
}

// Unmount leaves an empty folder, as a missing mount does. The function mount brings the files back, and
// hides what was written meanwhile.
func Unmount(dir, folder string) (mount func() error, _ error) {
	path, away := filepath.Join(dir, folder), dir+"-unmounted"
	return func() error { return Replace(path, away) }, errors.Join(os.Rename(path, away), os.Mkdir(path, 0o755))
}

// LinkJournal moves the journal out of the directory, and leaves a link to it. The broker must be stopped,
// also for undo.
func LinkJournal(dir string) (undo func() error, _ error) {
	path, away := filepath.Join(dir, "journal"), dir+"-journal"
	target := filepath.Join("..", filepath.Base(away)) // also right in a copy beside dir
	return func() error { return Replace(path, away) }, errors.Join(os.Rename(path, away), os.Symlink(target, path))
}

// BlockFinalCheckpoint makes a clean stop leave the newest records in the journal, as it does on a slow disk. It puts
// a directory in the place of a file that the checkpoint must write.
func BlockFinalCheckpoint(dir string) (undo func() error, _ error) {
	path := filepath.Join(dir, "journal", "VERIFY")
	return func() error { return os.Remove(path) }, errors.Join(os.RemoveAll(path), os.Mkdir(path, 0o755))
}

// TruncateJournal cuts off the second half of what the newest journal file contains. With zeros, the file keeps
// its size.
func TruncateJournal(dir string, zeros bool) error {
	const page = 4096
	files, _ := filepath.Glob(filepath.Join(dir, "journal", "J-*.log")) // a bad pattern finds no file
	if len(files) == 0 {
		return fmt.Errorf("%s has no journal", dir)
	}
	newest := files[len(files)-1]
	content, err := os.ReadFile(newest)
	if err != nil {
		return err
	}
	pages := len(bytes.TrimRight(content, "\x00")) / page
	if err := os.Truncate(newest, int64(pages/2+1)*page); err != nil || !zeros {
		return err
	}
	return os.Truncate(newest, int64(len(content)))
}
