//go:build !portable

package vfs

import "golang.org/x/sys/unix"

func (f diskFile) Allocate(size int64) error { return f.fallocate(0, 0, size) }

func (f diskFile) Punch(pos, size int64) error {
	return f.fallocate(unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, pos, size)
}

func (f diskFile) fallocate(mode uint32, pos, size int64) error {
	for {
		if err := unix.Fallocate(int(f.Fd()), mode, pos, size); err != unix.EINTR {
			return err
		}
	}
}
