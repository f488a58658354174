package workload

import (
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// A Latency is a histogram of durations that several goroutines may use.
type Latency struct {
	mu           sync.Mutex
	microseconds *hdrhistogram.Histogram
}

func newLatency() *Latency {
	return &Latency{microseconds: hdrhistogram.New(1, time.Hour.Microseconds(), 3)}
}

func (l *Latency) add(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_ = l.microseconds.RecordValue(max(1, d.Microseconds())) // all deadlines are shorter than the histogram
}

// Percentile returns a percentile in milliseconds.
func (l *Latency) Percentile(p float64) float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return float64(l.microseconds.ValueAtPercentile(p)) / 1000
}
