package diskhealth

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestMedianFollowsTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSyncTimes()
		expect := func(syncs int, took, want time.Duration) {
			t.Helper()
			for range syncs {
				s.ObserveJournal(took)
			}
			if got := s.Median(); got != want {
				t.Errorf("after %d syncs of %v: median %v, want %v", syncs, took, got, want)
			}
		}
		expect(1, time.Minute, 0)
		expect(4, time.Millisecond, time.Millisecond)
		expect(1000, time.Millisecond, time.Millisecond)
		expect(recentSyncs/2+1, time.Second, time.Second)
		time.Sleep(syncMemory) // simulated time
		expect(0, 0, 0)
	})
}

func TestObservingASyncAllocatesNothing(t *testing.T) {
	s := NewSyncTimes()
	if n := testing.AllocsPerRun(1000, func() { s.ObserveJournal(time.Millisecond) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
