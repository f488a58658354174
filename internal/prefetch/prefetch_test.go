package prefetch

import (
	"bytes"
	"testing"
)

// TestAnySizeAndAlignment runs the assembly, which must return and change nothing.
func TestAnySizeAndAlignment(t *testing.T) {
	memory := bytes.Repeat([]byte{0xa5}, 8192)
	for offset := range 129 {
		First(memory[offset:])
		Value((*[0]byte)(memory[offset:]))
		Value((*[64]byte)(memory[offset:]))
		Value((*[4097]byte)(memory[offset:]))
	}
	Value[int](nil)
	First[int](nil)
	if bytes.Count(memory, []byte{0xa5}) != len(memory) {
		t.Error("a prefetch has changed the memory")
	}
}
