package bench

import (
	"cmp"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"shardstream/internal/bench/client"
)

// maxLatency is the longest time that a tally distinguishes.
const maxLatency = 2 * client.Timeout

// A tally collects the latencies and errors of all connections of a measurement. Its methods are safe for concurrent use.
type tally struct {
	mu      sync.Mutex
	times   *hdrhistogram.Histogram // microseconds
	errors  map[string]int64        // by error code: failed requests, and failed records of a PutRecords
	message string                  // of the first failure that has one
}

func newTally() *tally {
	return &tally{times: hdrhistogram.New(1, maxLatency.Microseconds(), 3), errors: map[string]int64{}}
}

func (t *tally) record(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	_ = t.times.RecordValue(max(1, min(d, maxLatency).Microseconds())) // the value is in range
}

// fail counts an error. The message may be empty.
func (t *tally) fail(code, message string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.errors[code]++
	t.message = cmp.Or(t.message, message)
}

// count returns the number of recorded latencies.
func (t *tally) count() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.times.TotalCount()
}

func (t *tally) latency() Latency {
	t.mu.Lock()
	defer t.mu.Unlock()
	ms := func(percentile float64) float64 { return float64(t.times.ValueAtPercentile(percentile)) / 1000 }
	return Latency{P50: ms(50), P90: ms(90), P99: ms(99), P999: ms(99.9), Max: float64(t.times.Max()) / 1000}
}
