//go:build !portable && (amd64 || arm64)

package vfs

import (
	"io/fs"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ReadAt gives up its scheduler slot (Go's P) while it waits for the disk.
//
// A read through package os keeps the slot until the runtime's monitor thread has seen it twice, which can take 20 ms.
// Most reads end sooner, and the next one follows at once. So a few readers can occupy all slots of a small broker, and
// puts then wait although the CPUs are idle.
func (f diskFile) ReadAt(b []byte, pos int64) (int, error) {
	var n int
	var errno syscall.Errno
	if raw, err := f.SyscallConn(); err == nil && pos >= 0 {
		_ = raw.Control(func(fd uintptr) { n, errno = pread(fd, b, pos) })
	}
	if errno != 0 && errno != syscall.EINTR {
		return n, &fs.PathError{Op: "read", Path: f.Name(), Err: errno}
	}
	// Package os completes a short or interrupted read, and reports the end of the file, a closed file or a negative position.
	rest, err := f.File.ReadAt(b[n:], pos+int64(n))
	return n + rest, err
}

// pread first takes what the page cache has, because handing the slot to another thread costs CPU time.
func pread(fd uintptr, b []byte, pos int64) (int, syscall.Errno) {
	cached, err := unix.Preadv2(int(fd), [][]byte{b}, pos, unix.RWF_NOWAIT)
	if err != nil { // not cached, or not supported; a lasting error occurs again below
		cached = 0
	}
	if cached == len(b) {
		return cached, 0
	}
	n, errno := blockingPread(fd, b[cached:], pos+int64(cached))
	return cached + n, errno
}

// blockingPread must not allocate or grow its stack between the two calls to the runtime.
//
//go:nosplit
//go:norace
func blockingPread(fd uintptr, b []byte, pos int64) (int, syscall.Errno) {
	data := unsafe.Pointer(unsafe.SliceData(b))
	entersyscallblock()
	n, _, errno := syscall.RawSyscall6(syscall.SYS_PREAD64, fd, uintptr(data), uintptr(len(b)), uintptr(pos), 0, 0)
	exitsyscall()
	if errno != 0 {
		return 0, errno
	}
	return int(n), 0
}

// The runtime keeps these two functions available to other packages: see https://go.dev/issue/67401.

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()
