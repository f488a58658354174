package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"shardstream/broker/storage/ballast"
	"shardstream/internal/durable"
)

// MakeDir creates a directory and its parents like os.MkdirAll, and syncs the parents, so
// that a power loss does not remove the directory with everything in it. It also syncs the parent
// of an existing directory, because the process that created it may have been killed before the
// sync. In that case it ignores a parent that it cannot sync, because such a parent is not ours.
func MakeDir(dir string) error {
	parent := filepath.Dir(dir)
	err := os.Mkdir(dir, 0o700)
	if errors.Is(err, fs.ErrNotExist) && parent != dir {
		if err := MakeDir(parent); err != nil {
			return err
		}
		err = os.Mkdir(dir, 0o700)
	}
	if errors.Is(err, fs.ErrExist) {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			return errors.Join(err, &fs.PathError{Op: "mkdir", Path: dir, Err: syscall.ENOTDIR})
		}
		if err := durable.SyncDir(parent); err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.EINVAL) {
			return err
		}
		return nil
	}
	if err != nil {
		return err
	}
	return durable.SyncDir(parent)
}

// OnDurableStep runs before and after each file that this package writes, and after a start has moved or emptied a folder.
// Tests use it to kill a node at these steps.
var OnDurableStep atomic.Pointer[func(path string) error]

// DurableStep calls OnDurableStep, if a test has set it.
func DurableStep(path string) error {
	if f := OnDurableStep.Load(); f != nil {
		return (*f)(path)
	}
	return nil
}

// WriteFile replaces a small file of a data directory durably. On a full disk, it takes the space from the ballast.
func WriteFile(path string, content []byte) error {
	if err := DurableStep(path); err != nil {
		return err
	}
	err := ballast.In(filepath.Dir(path)).Spend(func() error { return durable.WriteFile(path, content) })
	return errors.Join(err, DurableStep(path))
}

// WriteFileWithoutBallast is like WriteFile, for a file that can wait for space and changes so often that it would
// use up the ballast.
func WriteFileWithoutBallast(path string, content []byte) error {
	if err := DurableStep(path); err != nil {
		return err
	}
	return errors.Join(durable.WriteFile(path, content), DurableStep(path))
}
