//go:build !portable

package work

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// ownProgram returns a path that stays valid if an update replaces the program's file.
func ownProgram() (string, error) { return "/proc/self/exe", nil }

func dieWithThread(attributes *syscall.SysProcAttr) { attributes.Pdeathsig = syscall.SIGKILL }

// unnamedFile returns a file in memory, so a worker needs no writable directory.
func unnamedFile() (*os.File, error) {
	fd, err := unix.MemfdCreate("record", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	return os.NewFile(uintptr(fd), "record"), nil
}
