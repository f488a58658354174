//go:build !portable

package vfs

import (
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Cached implements the function Cached. It maps the range and asks mincore, which sets the lowest bit of a page's byte if the
// page is in the cache. A read with RWF_NOWAIT would start to read the missing pages on some kernels.
func (f diskFile) Cached(pos int64, size int) int {
	pageSize := os.Getpagesize()
	before := int(pos % int64(pageSize))
	mapping, err := unix.Mmap(int(f.Fd()), pos-int64(before), before+size, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return 0
	}
	defer func() { _ = unix.Munmap(mapping) }()
	pages := make([]byte, (len(mapping)+pageSize-1)/pageSize)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapping[0])), uintptr(len(mapping)), uintptr(unsafe.Pointer(&pages[0])))
	if errno != 0 {
		return 0
	}
	missing := slices.IndexFunc(pages, func(state byte) bool { return state&1 == 0 })
	if missing < 0 {
		return size
	}
	return max(missing*pageSize-before, 0)
}
