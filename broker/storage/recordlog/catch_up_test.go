package recordlog

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/test/harness/memfs"
)

func TestCatchUpQueuesOneWindowInTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isHung atomic.Bool
		resume := make(chan struct{})
		l := open(t, Config{Dir: "/data", FS: memfs.New(), DiskReserve: -1, JournalFileSize: 1 << 20, OnSync: func(time.Duration) {
			if isHung.Load() {
				<-resume
			}
		}})
		isHung.Store(true)
		l.ProbeDisk()
		synctest.Wait()

		var admitted atomic.Int64
		go func() {
			for range 10 {
				appended := l.AdmitCatchUp(t.Context(), l.CatchUpSlice())
				appended()
				admitted.Add(1)
			}
		}()
		synctest.Wait()
		whileHung := admitted.Load()
		close(resume)
		synctest.Wait()
		if whileHung != 2 || admitted.Load() != 10 {
			t.Errorf("%d slices passed while the journal hung, and %d in all; want 2 and 10", whileHung, admitted.Load())
		}
	})
}

func TestCatchUpWaitsForTheFlusherUnlessPutsKeepItBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, Config{Dir: "/data", FS: memfs.New(), DiskReserve: -1, JournalFileSize: 1 << 20})
		l.unspilled.Add(l.recentBound())
		defer l.unspilled.Add(-l.recentBound())
		waited := func() time.Duration { // on the bubble's clock
			began := time.Now()
			l.AdmitCatchUp(t.Context(), l.CatchUpSlice())()
			return time.Since(began)
		}
		if got := waited(); got != time.Second {
			t.Errorf("below saturation, a slice waited for %s", got)
		}
		l.io.AssumeSaturated()
		if got := waited(); got != 200*time.Millisecond {
			t.Errorf("on a saturated volume, a slice waited for %s", got)
		}
	})
}
