// Package ballast reserves disk space, so that a node with a full disk still starts, serves reads, and lets an operator free
// space (I30).
//
// The disk reserve, the free space below which a node rejects puts, does not stop other programs from taking the last free
// byte. The ballast is a file with meaningless content that occupies some blocks. Each write that a start or a deletion needs
// runs in Spend: raft's files, the node's small files, the journal's last resort, and the manifest.
package ballast

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/internal/wait"
)

// Name is the base name of a ballast file.
const Name = "BALLAST"

const (
	maxSize = 32 << 20
	// firstStep is the number of bytes that Spend frees first. It is small, because the program that has filled the disk takes
	// whatever the write does not use.
	firstStep   = 4 << 10
	refillEvery = 10 * time.Second
)

// resizing is held while a ballast file changes its size.
var resizing sync.Mutex

// File is the path of a ballast file, which need not exist.
type File string

// In returns the ballast of a data directory.
func In(dataDir string) File { return File(filepath.Join(dataDir, Name)) }

// For returns the ballast for writes to a folder of a data directory. A folder on another file system has its own.
func For(dataDir, folder string) File {
	folder = filepath.Join(dataDir, folder)
	outer, outerErr := vfs.Disk{}.Device(dataDir)
	inner, innerErr := vfs.Disk{}.Device(folder)
	if outerErr == nil && innerErr == nil && outer != inner {
		return In(folder)
	}
	return In(dataDir)
}

// Spend calls write. While write finds the disk full, Spend frees a part of the ballast and calls it again.
// It returns the last error of write, which must be safe to repeat.
func (f File) Spend(write func() error) error {
	for step := int64(firstStep); ; step = min(2*step, maxSize) {
		if err := write(); !vfs.IsFull(err) || !f.shrink(step) {
			return err
		}
	}
}

// shrink reports whether it has freed any space.
func (f File) shrink(by int64) bool {
	resizing.Lock()
	defer resizing.Unlock()
	size := f.size()
	// A copy-on-write file system may need a free block to truncate a file.
	return size > 0 && (os.Truncate(string(f), max(0, size-by)) == nil || os.Remove(string(f)) == nil)
}

func (f File) size() int64 {
	e, _ := vfs.Disk{}.Stat(string(f)) // a missing file has size 0
	return e.Size
}

// Keep creates a node's ballast files, and refills them when their disks have space again, until ctx ends. reserve is
// the node's disk reserve in bytes.
func Keep(ctx context.Context, dataDir string, reserve int64, logger *slog.Logger) {
	files := slices.Compact([]File{In(dataDir), For(dataDir, "raft"), For(dataDir, "journal")})
	for _, f := range files {
		// A sparse file reserves less than its size, yet fill would take it for complete. Empty it, so that fill writes it
		// again.
		if f.isSparse() {
			f.shrink(maxSize)
		}
	}
	for warned := false; ; {
		var err error
		for _, f := range files {
			err = errors.Join(err, f.fill(reserve))
		}
		if err != nil && !warned {
			logger.Warn("can't hold space back for a start on a full disk; will retry", "error", err)
		}
		warned = err != nil
		if wait.For(ctx, refillEvery) != nil {
			return
		}
	}
}

// fill grows the file to a quarter of the reserve, if half of the reserve stays free.
func (f File) fill(reserve int64) (err error) {
	resizing.Lock()
	defer resizing.Unlock()
	has, want := f.size(), min(reserve/4, maxSize)
	if has >= want {
		return nil
	}
	if free, err := (vfs.Disk{}).Free(filepath.Dir(string(f))); err != nil || free-(want-has) < reserve/2 {
		return err
	}
	file, err := vfs.Disk{}.Open(string(f), vfs.Create)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Sync(), file.Close()) }()
	return f.grow(file, has, want)
}

// grow extends the open ballast file with bytes that occupy disk blocks.
func (f File) grow(file vfs.File, has, want int64) error {
	switch err := vfs.Allocate(file, want); {
	case errors.Is(err, errors.ErrUnsupported):
	case err != nil || !f.isSparse():
		return err
	default: // ZFS reports success, but reserves nothing
		if err := file.Truncate(has); err != nil {
			return err
		}
	}
	_, err := io.CopyN(io.NewOffsetWriter(file, has), rand.Reader, want-has) // a file system may compress zeros
	return err
}

// isSparse reports whether the file occupies less disk space than its size.
func (f File) isSparse() bool {
	const blockSize = 512 // the unit of st_blocks on every file system
	var stat unix.Stat_t
	return unix.Stat(string(f), &stat) == nil && stat.Blocks*blockSize < stat.Size
}
