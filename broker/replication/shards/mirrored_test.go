package shards

import (
	"math"
	"math/bits"
	"sort"
	"testing"

	"pgregory.net/rapid"

	"shardstream/stream"
)

// originLog has batches in which the record at an offset has the counter offset × 3.
type originLog struct {
	batches []stream.Batch
	reads   int
}

func (l *originLog) add(base stream.Offset, count int) {
	origins := make([]stream.Origin, count)
	for i := range origins {
		origins[i].Counter = 3 * (uint64(base) + uint64(i))
	}
	b := stream.NewMirroredBatch(stream.ShardID{}, [16]byte{}, base, origins, 0)
	stream.FinishBatch(b, count)
	l.batches = append(l.batches, b)
}

func (l *originLog) search(lo, hi, near stream.Offset, counter uint64) stream.Offset {
	l.reads = 0
	found, _ := searchOrigins(lo, hi, near, func(o stream.Origin) bool { return o.Counter >= counter }, func(o stream.Offset) (stream.Batch, error) {
		l.reads++
		if i := sort.Search(len(l.batches), func(i int) bool { return l.batches[i].End() > o }); i < len(l.batches) {
			return l.batches[i], nil
		}
		return nil, nil
	})
	return found
}

// A hole at the start stands for expired records. Batches after hi were committed during the search.
func TestSearchOfOriginsEqualsALinearSearch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var l originLog
		end := stream.Offset(0)
		for _, count := range rapid.SliceOfN(rapid.IntRange(1, 9), 0, 30).Draw(t, "counts") {
			if rapid.IntRange(0, 3).Draw(t, "hole") > 0 {
				l.add(end, count)
			}
			end += stream.Offset(count)
		}
		offset := func(name string, most stream.Offset) stream.Offset {
			return stream.Offset(rapid.Uint64Max(uint64(most)).Draw(t, name))
		}
		hi := end - offset("uncommitted", end)
		lo := offset("lo", hi)
		for counter := range 3*uint64(end) + 2 {
			want := hi
			for _, b := range l.batches {
				for o := max(b.Base(), lo); o < b.End(); o++ {
					if b.Origin(o).Counter >= counter {
						want = min(want, o)
					}
				}
			}
			for _, near := range []stream.Offset{0, want - 1, want, end / 2, stream.MaxCounter, math.MaxUint64} {
				if got := l.search(lo, hi, near, counter); got != want {
					t.Fatalf("the counter %d in [%d, %d) near %d: got %d, want %d", counter, lo, hi, near, got, want)
				}
			}
		}
	})
}

func TestSearchOfOriginsReadsLittleNearItsHint(t *testing.T) {
	const size = 1 << 14
	var l originLog
	for o := range stream.Offset(size) {
		l.add(o, 1)
	}
	for _, near := range []int{0, 5000, size} {
		for want := range size {
			distance := max(want-near, near-want)
			if got := l.search(0, size, stream.Offset(near), 3*uint64(want)); got != stream.Offset(want) || l.reads > 2*bits.Len(uint(distance))+3 {
				t.Fatalf("got %d after %d reads, want %d near %d", got, l.reads, want, near)
			}
		}
	}
}
