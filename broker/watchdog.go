package broker

import (
	"context"
	"sync/atomic"
	"time"

	"shardstream/internal/wait"
	"shardstream/stream"
)

const (
	// stallNoticed is how long a call to the disk may take before the node reports a stall
	// and gives away its leaderships.
	stallNoticed = time.Second
	// stallFatal is how long a call to the disk may take before the process ends. Then the other
	// nodes know for certain that this node is down.
	stallFatal    = 10 * time.Second
	watchdogEvery = 250 * time.Millisecond
)

// watchdog measures how long calls to the disk take. A disk that hangs returns no error, so only
// the elapsed time reveals the fault.
//
// If the process was paused, its calls look as old as the pause. So the watchdog only counts time
// in which it was running itself.
type watchdog struct {
	stalledFor func() time.Duration // the age of the oldest call that has not returned
	fail       func(error)

	isStalled   atomic.Bool
	lastCheck   time.Time
	stalledTime time.Duration // how long the disk has hung, without pauses of this process
}

func (w *watchdog) stalled() bool { return w.isStalled.Load() }

func (w *watchdog) run(ctx context.Context) {
	for wait.For(ctx, watchdogEvery) == nil {
		w.check(time.Now())
	}
}

func (w *watchdog) check(now time.Time) {
	d := w.stalledFor()
	if d > stallNoticed {
		w.stalledTime += min(now.Sub(w.lastCheck), 2*watchdogEvery)
	} else {
		w.stalledTime = 0
	}
	w.lastCheck = now
	w.isStalled.Store(w.stalledTime > watchdogEvery)
	if d > stallFatal && w.stalledTime > stallFatal-stallNoticed-2*watchdogEvery {
		w.fail(stream.Errorf(stream.Internal, "broker.watchdog", "the disk has not answered for %s", d.Round(time.Second)))
	}
}
