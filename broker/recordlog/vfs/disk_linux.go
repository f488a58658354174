//go:build !portable

package vfs

import "golang.org/x/sys/unix"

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
