package records

import (
	"testing"

	"shardstream/stream"
)

func TestStreamThatDoesNotCompressStopsPaying(t *testing.T) {
	var a attempts
	tries := func(id uint64, batches, size int, gains bool) (n int) {
		for range batches {
			if a.isDue(id, stream.S2, size) {
				a.note(id, size, gains)
				n++
			}
		}
		return n
	}
	if n := tries(1, 1000, 100_000, false); n > 22 {
		t.Errorf("%d of 1000 random batches were tried", n)
	}
	if n := tries(1+uint64(len(a)), 10, 100_000, true); n != 10 {
		t.Errorf("another stream with the same slot compressed %d of 10 batches", n)
	}
	if n := tries(1, 1000, 100_000, true); n < 1000-64 {
		t.Errorf("after its data changed, the stream compressed %d of 1000 batches", n)
	}
	if tries(1, 1000, 1500, false); tries(1, 1, 100_000, true) != 1 {
		t.Error("small random batches kept a large batch plain")
	}
}

func TestPutToManyShardsStopsPaying(t *testing.T) {
	var a attempts
	tried := 0
	for range 200 {
		due := 0
		for range 500 { // a put chooses for all its batches before it tries the first
			if a.isDue(1, stream.S2, 1100) {
				due++
			}
		}
		for range due {
			a.note(1, 1100, false)
		}
		tried += due
	}
	if tried > 100_000/64+2*500 { // the first and the last attempt can be whole puts
		t.Errorf("%d of 100,000 random batches were tried", tried)
	}
}
