package arena

import (
	"bytes"
	"testing"
)

func TestClonesAreIndependent(t *testing.T) {
	var a Arena
	var clones [][]byte
	sizes := []int{0, 1, 100, blockSize - 101, 1, blockSize + 1, 7}
	for i, size := range sizes {
		original := bytes.Repeat([]byte{byte(i)}, size)
		clones = append(clones, a.Clone(original))
		clear(original)
	}
	for _, clone := range clones {
		_ = append(clone, 0xff)
	}
	for i, clone := range clones {
		if !bytes.Equal(clone, bytes.Repeat([]byte{byte(i)}, sizes[i])) {
			t.Errorf("the copy of %d bytes has changed", sizes[i])
		}
	}
}
