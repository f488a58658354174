//go:build !portable

package work

import (
	"os"

	"golang.org/x/sys/unix"
)

// unnamedFile returns a file in memory, so a worker needs no writable directory.
func unnamedFile() (*os.File, error) {
	fd, err := unix.MemfdCreate("record", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	return os.NewFile(uintptr(fd), "record"), nil
}
