// Package diskhealth measures how long a node's disk takes: the times of its syncs, the delay that load causes, and calls that hang.
package diskhealth

import (
	"context"
	"sync/atomic"
	"time"

	"shardstream/internal/wait"
	"shardstream/stream"
)

const (
	// StallNoticed is how long a call to the disk may take before the node reports a stall
	// and gives away its leaderships. Under load, Load.Tolerance can be longer, and then applies.
	StallNoticed = time.Second
	// StallFatal is how long a call to the disk may take before the process ends. Then the other
	// nodes know for certain that this node is down.
	StallFatal = 10 * time.Second
	// CheckEvery is the interval between two checks.
	CheckEvery = 250 * time.Millisecond
	// stallMemory covers the time from the end of one stalled call until the watchdog notices the next.
	stallMemory = 3 * time.Second
)

// Watchdog measures how long calls to the disk take. A disk that hangs returns no error, so only
// the elapsed time reveals the fault.
//
// If the process was paused, its calls look as old as the pause. So the watchdog only counts time
// in which it was running itself.
type Watchdog struct {
	StalledFor func() time.Duration // the age of the oldest call that has not returned
	Appended   func() int64         // the bytes that the node has appended; must not wait
	Load       *Load                // each check updates it
	Fail       func(error)          // ends the process

	isStalled   atomic.Bool
	wasStalled  atomic.Bool // within stallMemory
	lastStall   time.Time
	lastCheck   time.Time
	stalledTime time.Duration // how long the disk has hung, without pauses of this process
}

// Stalled reports whether the disk hangs now.
func (w *Watchdog) Stalled() bool { return w.isStalled.Load() }

// StalledRecently is like Stalled, but stays true between the calls to a disk on which every call stalls.
func (w *Watchdog) StalledRecently() bool { return w.wasStalled.Load() }

// Run checks the disk until ctx ends.
func (w *Watchdog) Run(ctx context.Context) {
	w.lastCheck = time.Now()
	for wait.For(ctx, CheckEvery) == nil {
		w.check(time.Now())
	}
}

func (w *Watchdog) check(now time.Time) {
	// A check that comes more than one interval late means that the process was paused. Such a gap adds at most two intervals
	// to stalledTime.
	var paused time.Duration
	if gap := now.Sub(w.lastCheck); gap > 2*CheckEvery {
		paused = gap
	}
	w.Load.endInterval(now, w.Appended(), paused)
	d := w.StalledFor()
	if d > max(StallNoticed, w.Load.Tolerance()) {
		w.stalledTime += min(now.Sub(w.lastCheck), 2*CheckEvery)
	} else {
		w.stalledTime = 0
	}
	w.lastCheck = now
	w.isStalled.Store(w.stalledTime > CheckEvery)
	if w.Stalled() {
		w.lastStall = now
	}
	w.wasStalled.Store(now.Sub(w.lastStall) < stallMemory)
	// The call's age d includes pauses, so the watchdog must also have seen the stall itself. stalledTime starts only when the
	// call is StallNoticed old, and the two intervals allow for the coarse timing of the checks.
	if d > StallFatal && w.stalledTime > StallFatal-StallNoticed-2*CheckEvery {
		w.Fail(stream.Errorf(stream.Internal, "broker.watchdog", "the disk has not responded for %s", d.Round(time.Second)))
	}
}
