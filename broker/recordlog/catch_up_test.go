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
