package vfs

import (
	"errors"

	"golang.org/x/sys/unix"
)

// IsFull reports whether err means a shortage of disk space.
func IsFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// IsOutOfFiles reports whether err means a shortage of file descriptors.
func IsOutOfFiles(err error) bool { return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) }

// Allocate extends a file to size bytes and reserves their blocks without writing them. The new
// bytes read as zeros. The error matches errors.ErrUnsupported if the file system can't do that.
func Allocate(file File, size int64) error {
	if f, ok := file.(interface{ Allocate(size int64) error }); ok {
		return f.Allocate(size)
	}
	return errors.ErrUnsupported
}

// Punch frees the blocks of a part of a file, which then reads as zeros. The file keeps its size. The
// error matches errors.ErrUnsupported if the file system can't do that.
func Punch(file File, pos, size int64) error {
	if f, ok := file.(interface{ Punch(pos, size int64) error }); ok {
		return f.Punch(pos, size)
	}
	return errors.ErrUnsupported
}
