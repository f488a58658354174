// Package durable writes small files and directory entries so that they survive a power loss. After
// a power loss, a file has either its old content or its new content.
package durable

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

// SyncDir makes the creations, renames and removals in a directory durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// MkdirAll durably creates a directory and its parents, for their owner alone.
// It does not check that an existing path is a directory.
func MkdirAll(dir string) error {
	parent := filepath.Dir(filepath.Clean(dir))
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) || parent == dir {
		return err
	}
	if err := MkdirAll(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return SyncDir(parent)
}

// MkdirAllIn is like MkdirAll, for a directory below a root.
func MkdirAllIn(root *os.Root, dir string) error {
	parent := filepath.Dir(filepath.Clean(dir))
	if _, err := root.Stat(dir); !errors.Is(err, os.ErrNotExist) || parent == dir {
		return err
	}
	if err := MkdirAllIn(root, parent); err != nil {
		return err
	}
	if err := root.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return SyncDirIn(root, parent)
}

// SyncDirIn is like SyncDir, for a directory below a root.
func SyncDirIn(root *os.Root, dir string) error {
	d, err := root.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// WriteFile creates or replaces a file that only its owner can read.
func WriteFile(path string, content []byte) error { return write(path, content, nil, os.Rename) }

// Create is like WriteFile, but fails with fs.ErrExist if the file exists.
func Create(path string, content []byte) error { return write(path, content, nil, os.Link) }

// Replace is like WriteFile, but setAccess gives the new file its owner and permissions before it takes the name.
func Replace(path string, content []byte, setAccess func(*os.File) error) error {
	return write(path, content, setAccess, os.Rename)
}

// Rewrite is like WriteFile, but an existing file keeps its owner, group and permissions.
func Rewrite(path string, content []byte) error {
	if old, err := os.Lstat(path); err == nil && old.Mode().IsRegular() {
		return Replace(path, content, func(f *os.File) error {
			owner := old.Sys().(*syscall.Stat_t)
			return errors.Join(f.Chmod(old.Mode().Perm()), f.Chown(int(owner.Uid), int(owner.Gid)))
		})
	}
	return WriteFile(path, content)
}

func write(path string, content []byte, setAccess func(*os.File) error, publish func(from, to string) error) error {
	tmp, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".tmp*")
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name())
	_, err = tmp.Write(content)
	if err == nil && setAccess != nil {
		err = setAccess(tmp)
	}
	if err == nil {
		err = tmp.Sync()
	}
	if err = errors.Join(err, tmp.Close()); err != nil {
		return err
	}
	if err := publish(tmp.Name(), path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}
