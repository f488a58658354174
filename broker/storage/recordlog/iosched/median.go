package iosched

import (
	"slices"
	"time"
)

const medianSamples = 7

// A median follows the latency or the size of the last writes. One stall would raise an average for seconds.
type median[T int | time.Duration] struct {
	value   T
	samples []T // the oldest first
}

func (m *median[T]) add(sample T) { m.addAmong(sample, medianSamples) }

// addAmong adds a sample, and keeps only the last n.
func (m *median[T]) addAmong(sample T, n int) {
	m.samples = slices.Delete(m.samples, 0, max(len(m.samples)+1-n, 0))
	m.samples = append(m.samples, sample)
	sorted := append(make([]T, 0, medianSamples), m.samples...)
	slices.Sort(sorted)
	m.value = sorted[(len(sorted)-1)/2]
}
