//go:build !portable

package vfs

import (
	"cmp"

	"golang.org/x/sys/unix"
)

const directFlag = unix.O_DIRECT

func (f diskFile) Sync() error {
	for {
		// Only EINTR is safe to retry. Any other error is final.
		if err := unix.Fdatasync(int(f.Fd())); err != unix.EINTR {
			return err
		}
	}
}

func (f diskFile) DropCache() { _ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }

// available returns the free bytes. Linux counts in units of Frsize: Bsize is only the best size for a
// write, and is larger on some file systems.
func available(s *unix.Statfs_t) int64 { return int64(s.Bavail) * int64(cmp.Or(s.Frsize, s.Bsize)) }
