//go:build !portable

package vfs

import (
	"cmp"
	"io/fs"
	"syscall"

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

func (f diskFile) disableReadahead() { _ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) }

// available returns the free bytes. Linux counts in units of Frsize: Bsize is only the best size for a
// write, and is larger on some file systems.
func available(s *unix.Statfs_t) int64 { return int64(s.Bavail) * int64(cmp.Or(s.Frsize, s.Bsize)) }

// surelyAt reports whether name is known to lead to a file. It does not ask for the file's times, as stat
// does: since Linux 6.13, that makes the next write change the inode, which slows the next sync.
func surelyAt(name string, file fs.FileInfo) bool {
	var now unix.Statx_t
	was, ok := file.Sys().(*syscall.Stat_t)
	return ok && unix.Statx(unix.AT_FDCWD, name, 0, unix.STATX_INO, &now) == nil &&
		now.Ino == was.Ino && unix.Mkdev(now.Dev_major, now.Dev_minor) == was.Dev
}
