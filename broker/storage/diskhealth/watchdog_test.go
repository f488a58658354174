package diskhealth

import (
	"testing"
	"time"
)

func nothing() int64 { return 0 }

func TestWatchdogIgnoresPausesOfTheProcess(t *testing.T) {
	for _, c := range []struct {
		name            string
		paused          time.Duration // how long the process is paused during a call
		hangs           time.Duration // how long the disk hangs after the pause
		stalled, failed bool
	}{
		{"a fast disk", 0, 0, false, false},
		{"a short stall", 0, 3 * time.Second, true, false},
		{"a disk that hangs", 0, 12 * time.Second, true, true},
		{"a paused process", time.Minute, 0, false, false},
		{"a paused process, then a disk that hangs", time.Minute, 12 * time.Second, true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			now := time.Unix(1000, 0)
			began, failed := now, false
			calling := true
			w := &Watchdog{Load: new(Load), Appended: nothing, Fail: func(error) { failed = true }, StalledFor: func() time.Duration {
				if !calling {
					return 0
				}
				return now.Sub(began)
			}}
			w.check(now)
			now = now.Add(c.paused)
			w.check(now)
			stalled := false
			for end := now.Add(c.hangs); now.Before(end); {
				now = now.Add(CheckEvery)
				w.check(now)
				stalled = stalled || w.Stalled()
			}
			calling = false
			now = now.Add(CheckEvery)
			w.check(now)
			if stalled != c.stalled || failed != c.failed || w.Stalled() {
				t.Errorf("stalled %v, failed %v, afterwards %v", stalled, failed, w.Stalled())
			}
		})
	}
}

func TestWatchdogRemembersAStallUntilTheNextOne(t *testing.T) {
	const syncTakes, recoversAt = 6 * time.Second, 18 * time.Second
	var elapsed time.Duration
	w := &Watchdog{Load: new(Load), Appended: nothing, StalledFor: func() time.Duration { return min(elapsed, recoversAt) % syncTakes }}
	for ; elapsed <= recoversAt+stallMemory; elapsed += CheckEvery {
		w.check(time.Unix(1000, 0).Add(elapsed))
		if elapsed >= 2*StallNoticed && elapsed < recoversAt && !w.StalledRecently() {
			t.Fatalf("the disk looks healthy after %s", elapsed)
		}
	}
	if w.StalledRecently() {
		t.Error("the disk looks stalled after it has recovered")
	}
}
