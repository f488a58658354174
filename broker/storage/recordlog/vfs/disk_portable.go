//go:build !linux || portable

package vfs

import (
	"io/fs"

	"golang.org/x/sys/unix"
)

// directFlag is empty, so all I/O uses the page cache.
const directFlag = 0

// Sync must use package os. On macOS, fsync leaves the data in the drive's cache, and package os
// calls F_FULLFSYNC instead. It falls back to fsync only if the file system lacks that call, as SMB can.
func (f diskFile) Sync() error { return f.File.Sync() }

func (diskFile) DropCache() {}

func (diskFile) disableReadahead() {}

func available(s *unix.Statfs_t) int64 { return int64(s.Bavail) * int64(s.Bsize) }

// surelyAt is a shortcut that only Linux has. Without it, CheckSameFile always calls stat.
func surelyAt(string, fs.FileInfo) bool { return false }
