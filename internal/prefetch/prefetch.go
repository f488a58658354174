// Package prefetch asks the processor to load memory into its cache before the program needs it.
//
// A loop over the state of hundreds of shards waits for one cache miss after the other. If it names
// the memory of later iterations, the misses overlap. A prefetch reads no value, so it needs no lock.
package prefetch

import "unsafe"

// Value prefetches all of *p. p may be nil.
func Value[T any](p *T) {
	if p != nil {
		lines(unsafe.Pointer(p), unsafe.Sizeof(*p))
	}
}

// First prefetches the first element of s, if it has one.
func First[T any](s []T) {
	if len(s) > 0 {
		Value(&s[0])
	}
}
