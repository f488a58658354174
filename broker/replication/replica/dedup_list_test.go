package replica

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"unsafe"

	"shardstream/stream"
)

func TestChunkedListMatchesASlice(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var list chunkedList
	var want []remembered
	var next stream.Offset
	for step := range 1000 {
		operation := random.IntN(5)
		for range random.IntN(3 * chunkLen) {
			switch {
			case operation < 2:
				next++
				list.push(remembered{base: next})
				want = append(want, remembered{base: next})
			case len(want) == 0:
			case operation == 2:
				list.dropLast()
				want = want[:len(want)-1]
			default:
				list.dropFirst()
				want = want[1:]
			}
		}
		if step%7 == 0 {
			list.shrink()
		}
		if !slices.Equal(slices.Collect(list.all()), want) {
			t.Fatalf("step %d: the list's %d entries differ from the slice's %d", step, list.len(), len(want))
		}
	}
}

func TestChunkedListGrowsWithoutCopies(t *testing.T) {
	const entries = 100_000
	var list chunkedList
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range entries {
		list.push(remembered{})
	}
	runtime.ReadMemStats(&after)
	allocated, needed := after.TotalAlloc-before.TotalAlloc, uint64(entries*unsafe.Sizeof(remembered{}))
	if allocated > 2*needed {
		t.Errorf("allocated %d bytes for %d", allocated, needed)
	}
}
