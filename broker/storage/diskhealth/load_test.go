package diskhealth

import (
	"testing"
	"time"
)

// journal drives a watchdog in simulated time.
type journal struct {
	Watchdog
	now, began time.Time
	appended   int64
	hasStalled bool
}

func newJournal() *journal {
	j := &journal{now: time.Unix(1000, 0)}
	j.Load, j.lastCheck, j.began = new(Load), j.now, j.now
	j.Appended = func() int64 { return j.appended }
	j.StalledFor = func() time.Duration { return j.now.Sub(j.began) }
	j.Fail = func(error) {}
	return j
}

// pass lets time pass within one sync.
func (j *journal) pass(d time.Duration) {
	end := j.now.Add(d)
	for next := j.lastCheck.Add(CheckEvery); !next.After(end); next = next.Add(CheckEvery) {
		j.now = next
		j.check(next)
		j.hasStalled = j.hasStalled || j.Stalled()
	}
	j.now = end
}

// write syncs frames of one size for some time.
func (j *journal) write(lasts time.Duration, frameBytes int64, sync time.Duration) {
	for end := j.now.Add(lasts); j.now.Before(end); j.began = j.now {
		j.appended += frameBytes
		j.pass(sync)
		j.Load.ObserveJournal(sync)
	}
}

func TestOnlyLoadExplainsSlowSyncs(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		frameBytes      int64
		sync, tolerance time.Duration
		isSaturated     bool
	}{
		"a slow disk without load": {1 << 10, 300 * ms, 0, false},
		"a fast disk under load":   {1 << 20, 2 * ms, 16 * ms, false},
		"a saturated disk":         {4 << 20, 250 * ms, 2 * time.Second, true},
		"a very slow one":          {4 << 20, 2 * time.Second, MaxTolerance, true},
	} {
		j := newJournal()
		j.write(time.Minute, c.frameBytes, c.sync)
		if j.Load.Tolerance() != c.tolerance || j.Load.IsSaturated() != c.isSaturated {
			t.Errorf("%s: tolerance %v, saturated: %t", name, j.Load.Tolerance(), j.Load.IsSaturated())
		}
		j.write(loadWindow+delayMemory, 0, 10*ms)
		if j.Load.Tolerance() > 0 || j.Load.IsSaturated() {
			t.Errorf("%s, after the load: tolerance %v, saturated: %t", name, j.Load.Tolerance(), j.Load.IsSaturated())
		}
	}
}

func TestSaturatedDiskStallsOnlyIfItHangs(t *testing.T) {
	j := newJournal()
	j.write(5*time.Second, 4<<20, 600*time.Millisecond)
	j.write(time.Minute, 4<<20, 2*time.Second)
	if j.hasStalled {
		t.Error("a saturated disk counts as stalled")
	}
	j.pass(MaxTolerance + 2*CheckEvery)
	if !j.Stalled() {
		t.Error("a hung disk does not count as stalled")
	}
}

func TestPauseOfTheProcessIsNoDelayOfTheDisk(t *testing.T) {
	j := newJournal()
	j.write(time.Second, 1<<20, 2*time.Millisecond)
	j.now = j.now.Add(3 * time.Second)
	j.check(j.now)
	j.Load.ObserveJournal(3 * time.Second)
	j.began = j.now
	j.write(time.Second, 1<<20, 2*time.Millisecond)
	if got := j.Load.Tolerance(); got > StallNoticed {
		t.Errorf("the tolerance is %v", got)
	}
}

func TestDiskIsNotSlowAfterALoad(t *testing.T) {
	for _, lasts := range []time.Duration{3 * time.Second, time.Minute} {
		j, syncs := newJournal(), NewSyncTimes()
		j.Load.OnRelief = syncs.ResetMedian
		for range FewestSyncs {
			syncs.ObserveJournal(250 * time.Millisecond)
		}
		j.write(lasts, 4<<20, 250*time.Millisecond)
		if syncs.Median() == 0 {
			t.Errorf("during a load of %v, the median is unknown", lasts)
		}
		j.pass(2 * loadWindow)
		if got := syncs.Median(); got != 0 {
			t.Errorf("after a load of %v, the median is still %v", lasts, got)
		}
	}
}
