// Package vfs provides the record log's file system. Disk uses the operating
// system, and tests replace it with test/harness/memfs.
package vfs

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"shardstream/internal/durable"
)

// FS is a file system. Names are slash-separated paths. Errors match fs.ErrNotExist if a file
// is missing, and unix.ENOSPC if the disk is full.
type FS interface {
	Open(name string, mode Mode) (File, error)
	// List returns the entries of a directory in any order.
	List(dir string) ([]Entry, error)
	Stat(name string) (Entry, error)
	// Mkdir creates one directory. It succeeds if the directory exists.
	Mkdir(dir string) error
	Rename(from, to string) error
	Remove(name string) error
	// SyncDir makes the creations, renames and removals in a directory durable.
	SyncDir(dir string) error
	// Free returns how many bytes are available on a directory's file system.
	Free(dir string) (int64, error)
}

// Mode is a set of flags for opening a file.
type Mode uint8

const (
	ReadOnly Mode = 0
	Write    Mode = 1 << iota
	Create        // creates the file if it is missing
	// Direct bypasses the page cache if the file system supports direct I/O. The address, position
	// and length of all reads and writes must then be multiples of 4096.
	Direct
	// Pinned makes Sync fail if the name no longer leads to the file. Only Disk checks that.
	Pinned
	// NoReadahead asks the kernel to read only the requested bytes. Only Linux offers that.
	NoReadahead
)

type Entry struct {
	Name string // base name, without the directory
	Dir  bool
	Size int64
}

// File is an open file. Its methods may be called concurrently.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Sync makes written bytes and the size durable, like fdatasync. If it fails, any byte
	// written since the last successful Sync may be lost, even if a later Sync succeeds.
	Sync() error
	Truncate(size int64) error
	Size() (int64, error)
	// DropCache removes the file's clean pages from the page cache, so that the next read
	// comes from the disk. Only Linux offers that.
	DropCache()
}

// Disk is the machine's file system.
type Disk struct{}

type diskFile struct{ *os.File }

func (d Disk) Open(name string, mode Mode) (File, error) {
	if mode&Pinned != 0 {
		return d.openPinned(name, mode)
	}
	flags := os.O_RDONLY
	if mode&(Write|Create) != 0 {
		flags = os.O_RDWR
	}
	if mode&Create != 0 {
		flags |= os.O_CREATE
	}
	if mode&Direct != 0 {
		if f, err := os.OpenFile(name, flags|directFlag, 0o600); err == nil {
			return diskFile{f}, nil
		} else if !errors.Is(err, unix.EINVAL) {
			return nil, err
		}
		// Some file systems, such as tmpfs, reject O_DIRECT. Use the page cache.
	}
	f, err := os.OpenFile(name, flags, 0o600)
	if err != nil {
		return nil, err
	}
	if mode&NoReadahead != 0 {
		diskFile{f}.disableReadahead()
	}
	return diskFile{f}, nil
}

func (f diskFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (Disk) List(dir string) ([]Entry, error) {
	found, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	entries := make([]Entry, 0, len(found))
	for _, e := range found {
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue // removed since ReadDir
		}
		if err != nil {
			return nil, err
		}
		entries = append(entries, Entry{e.Name(), e.IsDir(), info.Size()})
	}
	return entries, nil
}

func (Disk) Stat(name string) (Entry, error) {
	info, err := os.Stat(name)
	if err != nil {
		return Entry{}, err
	}
	return Entry{info.Name(), info.IsDir(), info.Size()}, nil
}

func (Disk) Mkdir(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

func (Disk) Rename(from, to string) error { return os.Rename(from, to) }
func (Disk) Remove(name string) error     { return os.Remove(name) }
func (Disk) SyncDir(dir string) error     { return durable.SyncDir(dir) }

func (Disk) Free(dir string) (int64, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return 0, err
	}
	return available(&s), nil
}

// Cached returns how many of the size bytes at pos, from the first on, are in the page cache. Only Linux can tell.
func Cached(file File, pos int64, size int) int {
	if f, ok := file.(interface{ Cached(pos int64, size int) int }); ok {
		return f.Cached(pos, size)
	}
	return 0
}

// blockSize is the number of bytes that one bad sector makes unreadable.
const blockSize = 4096

// ReadBlocks fills b from a position in a file. Unreadable blocks and bytes
// after the end of the file become zeros. After an error, it tries each block again.
// It returns the error of the first block that stays unreadable, or that of a canceled read.
func ReadBlocks(f File, b []byte, pos int64) error {
	n, err := f.ReadAt(b, pos)
	if err == nil || errors.Is(err, io.EOF) {
		clear(b[n:])
		return nil
	}
	if errors.Is(err, context.Canceled) {
		return err
	}
	var failed error
	for n < len(b) {
		block := b[n:min(int64(len(b)), int64(n)+blockSize-(pos+int64(n))%blockSize)]
		if got, err := f.ReadAt(block, pos+int64(n)); err != nil {
			clear(block[got:])
			if failed == nil && !errors.Is(err, io.EOF) {
				failed = err
			}
		}
		n += len(block)
	}
	return failed
}

// IsNoSpace reports whether err means a shortage of disk space or of file
// descriptors. A retry can succeed later.
func IsNoSpace(err error) bool {
	return IsFull(err) || IsOutOfFiles(err)
}
