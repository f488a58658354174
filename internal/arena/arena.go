// Package arena copies small byte slices into shared blocks, which saves the garbage collector an allocation for each.
package arena

// blockSize is small, because one surviving copy keeps its whole block alive.
const blockSize = 16 << 10

// An Arena hands out copies. Its zero value is ready to use, by one goroutine.
type Arena struct {
	free []byte // the unused rest of the current block
}

// Clone returns a copy of b. Appending to the copy does not affect other copies.
func (a *Arena) Clone(b []byte) []byte {
	if len(b) > len(a.free) {
		a.free = make([]byte, max(len(b), blockSize))
	}
	clone := a.free[:len(b):len(b)]
	a.free = a.free[len(b):]
	copy(clone, b)
	return clone
}
