package iosched

import (
	"slices"
	"time"
)

const medianSamples = 7

// A median follows the latency of the last writes. One stall would raise an average for seconds.
type median struct {
	value   time.Duration
	samples []time.Duration // the oldest first
}

func (m *median) add(took time.Duration) {
	if len(m.samples) == medianSamples {
		m.samples = slices.Delete(m.samples, 0, 1)
	}
	m.samples = append(m.samples, took)
	sorted := append(make([]time.Duration, 0, medianSamples), m.samples...)
	slices.Sort(sorted)
	m.value = sorted[(len(sorted)-1)/2]
}
