// Package datadir makes sure that a node works on the files that its next start will read, and that
// no other process uses them (I28).
package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/internal/wait"
)

const (
	lockName   = "LOCK"
	checkEvery = 250 * time.Millisecond
)

// folders can be links or mounts, which another data directory may reach too. So each has its own lock.
var folders = []string{"journal", "raft", "shards"}

// Dir is a locked data directory. The kernel releases the locks when the process ends.
type Dir struct {
	path   string
	locked []*os.File

	mu     sync.Mutex             // guards places once the directory is locked
	places map[string]fs.FileInfo // what Check expects at each path; nil: any file
}

// Lock locks a directory for a node.
func Lock(path string) (*Dir, error) {
	d, err := lock(path, os.O_CREATE, "another shardstream", "stop it first, or use another --data-dir")
	if err != nil {
		return nil, err
	}
	if err := CheckOwner(path); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	err = os.WriteFile(filepath.Join(path, lockName), []byte(strconv.Itoa(os.Getpid())), 0o644)
	if err != nil && !vfs.IsFull(err) { // the id is only a hint
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// LockStopped locks a directory for a command that works on a stopped node. It writes nothing.
func LockStopped(path string) (*Dir, error) { return lock(path, 0, "a running node", "stop it first") }

// lock locks the file LOCK and the folders. create is os.O_CREATE, or 0 to accept a directory without that file. holder and
// advice complete the error message if another process has the lock.
func lock(path string, create int, holder, advice string) (*Dir, error) {
	d := &Dir{path: path, places: map[string]fs.FileInfo{}}
	name := filepath.Join(path, lockName)
	err := d.lockFile(name, os.O_RDWR|create)
	switch {
	case errors.Is(err, syscall.EWOULDBLOCK):
		process, _ := os.ReadFile(name)
		err = fmt.Errorf("data directory %s is in use by %s (process %s): %s", path, holder, process, advice)
	case err == nil, create == 0 && errors.Is(err, fs.ErrNotExist):
		err = d.lockFolders()
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// lockFolders locks the folders that exist.
func (d *Dir) lockFolders() error {
	for _, folder := range folders {
		name := filepath.Join(d.path, folder)
		switch err := d.lockFile(name, os.O_RDONLY); {
		case errors.Is(err, syscall.EWOULDBLOCK):
			if owner, _ := otherOwner(d.path, folder); owner != "" {
				return fmt.Errorf("%s is in use by the shardstream in %s: %s", name, owner, copyAdvice)
			}
			return fmt.Errorf("%s is in use by another shardstream: stop it first", name)
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			return err
		}
	}
	return nil
}

// lockFile locks a file or folder, and records in d.places which file the name leads to. It skips a file that d has locked
// already, because a second flock through another descriptor would conflict with the first.
func (d *Dir) lockFile(name string, flags int) error {
	f, err := os.OpenFile(name, flags, 0o644)
	if err != nil {
		return err
	}
	found, err := f.Stat()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	d.places[name] = found
	for _, held := range d.locked {
		if info, err := held.Stat(); err != nil || os.SameFile(info, found) {
			return errors.Join(err, f.Close())
		}
	}
	d.locked = append(d.locked, f)
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	isUnsupported := found.IsDir() && !errors.Is(err, syscall.EWOULDBLOCK) // some network file systems can't lock a folder
	if err == nil || isUnsupported {
		return nil
	}
	return fmt.Errorf("can't lock %s: %w", name, err)
}

// Settle locks the folders that the node's startup has created or replaced, and adds them, identity.json and raft.db to the
// paths that Check watches. From then on, they must stay in place.
func (d *Dir) Settle() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.lockFolders(); err != nil {
		return err
	}
	d.places[filepath.Join(d.path, "identity.json")] = nil // each write replaces it
	store := filepath.Join(d.path, "raft", "raft.db")
	if found, err := os.Stat(store); err == nil { // an ephemeral node may have none
		d.places[store] = found
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return markOwner(d.path)
}

// Replace renames a file over another one, and makes Check expect the new file. It refuses if someone else has replaced the old file.
func (d *Dir) Replace(from, to string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := vfs.CheckSameFile(to, d.places[to]); err != nil {
		return err
	}
	next, err := os.Stat(from)
	if err != nil {
		return err
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	d.places[to] = next
	return nil
}

// Check returns an error if the next start would not find what this process uses.
func (d *Dir) Check() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, found := range d.places {
		if err := vfs.CheckSameFile(name, found); err != nil {
			return err
		}
	}
	return nil
}

// Watch calls fail when Check fails. It returns then, or when ctx ends.
func (d *Dir) Watch(ctx context.Context, fail func(error)) {
	for wait.For(ctx, checkEvery) == nil {
		if err := d.Check(); err != nil {
			fail(err)
			return
		}
	}
}

// Close releases the locks.
func (d *Dir) Close() (err error) {
	for _, f := range slices.Backward(d.locked) {
		err = errors.Join(err, f.Close())
	}
	return err
}
