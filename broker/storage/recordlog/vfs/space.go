package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	"golang.org/x/sys/unix"
)

// IsFull reports whether err means a shortage of disk space.
func IsFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// OutOfInodes reports whether the file system of a directory says that it has no free inodes.
func OutOfInodes(fsys FS, dir string) bool {
	f, ok := fsys.(interface{ OutOfInodes(dir string) bool })
	return ok && f.OutOfInodes(dir)
}

func (Disk) OutOfInodes(dir string) bool {
	var s unix.Statfs_t
	return unix.Statfs(dir, &s) == nil && s.Files > 0 && s.Ffree == 0 // without a fixed number of inodes, both are 0
}

// ExplainFull adds the cause to an error if that is a lack of inodes, which the kernel reports like a lack of bytes.
func ExplainFull(fsys FS, err error) error {
	if failed, ok := errors.AsType[*fs.PathError](err); ok && IsFull(failed) && OutOfInodes(fsys, path.Dir(failed.Path)) {
		return fmt.Errorf("%w: the file system has no free inodes", err)
	}
	return err
}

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
