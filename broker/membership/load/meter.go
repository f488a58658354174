// Package load measures how busy this broker is, and how much room its machine and its cgroups leave it.
// The controller decides from that whether one broker can lead the shards of a group.
package load

import (
	"context"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"shardstream/internal/wait"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
)

// Meter measures the load once a second. The zero value is ready for use.
type Meter struct {
	latest       atomic.Pointer[placement.Load]
	isShortOfCPU atomic.Bool
}

// A Sampler returns the load since its previous call.
type Sampler func() placement.LoadSample

// Run measures until ctx ends. It does so at each full second of the clock, so that brokers on one machine
// see the same idle time. Tests with a simulated clock pass their own sample; other callers pass nil.
func (m *Meter) Run(ctx context.Context, sample Sampler) {
	if sample == nil {
		sample = systemSampler()
	}
	var load placement.Load
	calmSince := time.Now()
	for wait.For(ctx, time.Until(time.Now().Truncate(time.Second).Add(time.Second))) == nil {
		kept := load.Seconds[max(0, len(load.Seconds)+1-placement.LoadSeconds):]
		load.Seconds = append(kept[:len(kept):len(kept)], sample()) // a copy, because readers have the old seconds
		if !load.Light() {
			calmSince = time.Now()
		}
		m.isShortOfCPU.Store(slices.ContainsFunc(load.Seconds, isShortOfCPU))
		m.latest.Store(&placement.Load{Seconds: load.Seconds, Calm: time.Since(calmSince)})
	}
}

// Report returns the load for a beat. It does not block.
func (m *Meter) Report() *pb.BrokerLoad {
	report := &pb.BrokerLoad{}
	if load := m.latest.Load(); load != nil {
		report.CalmMs = load.Calm.Milliseconds()
		for _, s := range load.Seconds {
			report.Seconds = append(report.Seconds, &pb.LoadSample{UsedCores: s.Used, FreeCores: s.Free, SentBytes: s.Sent})
		}
	}
	return report
}

// Ratio returns the load of the last second. From 1, the broker is busy.
func (m *Meter) Ratio() float64 {
	if load := m.latest.Load(); load != nil {
		return load.Seconds[len(load.Seconds)-1].Ratio()
	}
	return 0
}

// IsShortOfCPU reports whether the broker was short of CPU in one of the last seconds.
func (m *Meter) IsShortOfCPU() bool { return m.isShortOfCPU.Load() }

// isShortOfCPU reports whether less than half of the process's cores were free, and the broker used enough for savings to matter.
func isShortOfCPU(s placement.LoadSample) bool {
	const lightUse = 0.15 // cores
	return s.Used > lightUse && s.Free < float64(runtime.GOMAXPROCS(0))/2
}

// HasSpareCPU reports whether each of the last seconds left CPU time for work that can wait.
func (m *Meter) HasSpareCPU() bool {
	load := m.latest.Load()
	return load == nil || !slices.ContainsFunc(load.Seconds, lacksSpareCPU)
}

// lacksSpareCPU reports whether less than a quarter of the process's cores were free. An idle broker has no puts that work could delay.
func lacksSpareCPU(s placement.LoadSample) bool {
	const idleUse = 0.05 // cores
	return s.Used > idleUse && s.Free < float64(runtime.GOMAXPROCS(0))/4
}

func systemSampler() Sampler {
	read := func() counters {
		var usage syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // it fails only for wrong arguments
		return readCounters("/", time.Now(), time.Duration(usage.Utime.Nano()+usage.Stime.Nano()), runtime.GOMAXPROCS(0))
	}
	last := read()
	return func() placement.LoadSample {
		before := last
		last = read()
		return last.since(before)
	}
}

// Sent returns the most bytes that the busiest network interface has sent in one of the last seconds.
func (m *Meter) Sent() (bytes float64) {
	for _, s := range m.Report().Seconds {
		bytes = max(bytes, s.SentBytes)
	}
	return bytes
}
