//go:build !portable

package vfs

import "golang.org/x/sys/unix"

// Allocate extends the file to size bytes and reserves their blocks without writing them. The new
// bytes read as zeros. The error matches errors.ErrUnsupported if the file system can't do that.
func (f diskFile) Allocate(size int64) error {
	for {
		if err := unix.Fallocate(int(f.Fd()), 0, 0, size); err != unix.EINTR {
			return err
		}
	}
}
