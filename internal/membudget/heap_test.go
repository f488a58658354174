package membudget

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
)

func currentGCPercent() int {
	samples := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(samples)
	return int(samples[0].Value.Uint64())
}

func TestMinHeapAppliesOnlyWhileTheHeapIsSmall(t *testing.T) {
	const minHeap = 128 << 20
	expect := func(when string, want int) {
		t.Helper()
		for range 10_000 {
			if currentGCPercent() == want {
				return
			}
			runtime.GC()
		}
		t.Fatalf("%s, the percentage is %d, want %d", when, currentGCPercent(), want)
	}
	t.Setenv("GOGC", "70")
	debug.SetGCPercent(70)
	SetMinHeap(minHeap)
	expect("with GOGC", 70)

	t.Setenv("GOGC", "")
	SetMinHeap(minHeap)
	expect("with a small heap", maxGCPercent)
	load := make([]byte, minHeap/2)
	expect("with a large heap", defaultGCPercent)
	runtime.KeepAlive(load)
	expect("after the load", maxGCPercent)
}
