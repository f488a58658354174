package membudget

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	defaultGCPercent = 100
	// maxGCPercent bounds the heap after a sudden load, because the percentage follows the live heap one collection late.
	maxGCPercent = 500
)

// SetMinHeap lets a small heap grow to about that many bytes between garbage collections, unless GOGC is set. By default, a
// process that keeps little of what it allocates collects many times per second. The memory limit still applies.
func SetMinHeap(bytes int64) {
	if os.Getenv("GOGC") == "" {
		adjustCollector(gcSetting{minHeap: bytes, percent: defaultGCPercent})
	}
}

type gcSetting struct {
	minHeap int64
	percent int
}

// adjustCollector sets the collector's percentage for the current live heap. It runs again after each garbage collection, as the
// cleanup of an object that is garbage from the start.
func adjustCollector(s gcSetting) {
	percent := gcPercent(s.minHeap, LiveMemory())
	if percent != s.percent { // each change stops all goroutines
		debug.SetGCPercent(percent)
		s.percent = percent
	}
	garbage := new([32]byte) // a smaller object could share its allocation with a live one
	runtime.AddCleanup(garbage, adjustCollector, s)
}

// gcPercent returns the GOGC with which a heap of live bytes grows to about minHeap before the next collection.
func gcPercent(minHeap, live int64) int {
	growth := minHeap/max(live, 1) - 1
	return int(min(max(100*growth, defaultGCPercent), maxGCPercent))
}

// LiveMemory returns the bytes of this process's stacks, and of its heap after the last garbage collection.
func LiveMemory() int64 {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64() + samples[1].Value.Uint64())
}
