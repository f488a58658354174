package sizelimit

import (
	"math/rand/v2"
	"testing"
)

func TestCutoffKeepsMostOfTheLimit(t *testing.T) {
	const limit, yearMs = 1000, 365 * 24 * 3600_000
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var arrivals []int64 // of one byte each, in bursts
		for len(arrivals) <= limit<<(seed%5) {
			start := random.Int64N(yearMs - 1000)
			for ms := range random.Int64N(1000) {
				arrivals = append(arrivals, start+ms)
			}
		}
		sizeFrom := func(ms int64) (bytes int64) {
			for _, at := range arrivals {
				if at >= ms {
					bytes++
				}
			}
			return bytes
		}
		probes, all := 0, point{0, sizeFrom(0)}
		kept := sizeFrom(findCutoff(func(ms int64) int64 { probes++; return sizeFrom(ms) }, all, yearMs, limit))
		if kept < keepAtLeast*limit || kept > keepAtMost*limit || probes > 70 {
			t.Errorf("seed %d: %d bytes stay after %d probes", seed, kept, probes)
		}
		withSilentShards := func(ms int64) int64 { return sizeFrom(ms) * random.Int64N(3) / 2 }
		if kept := sizeFrom(findCutoff(withSilentShards, all, yearMs, limit)); kept < keepAtLeast*limit {
			t.Errorf("seed %d: only %d bytes stay if some shards do not respond", seed, kept)
		}
	}
}
