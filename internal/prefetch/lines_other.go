//go:build !amd64 && !arm64

package prefetch

import "unsafe"

// lines does nothing on this architecture, because prefetching is only a hint.
func lines(unsafe.Pointer, uintptr) {}
