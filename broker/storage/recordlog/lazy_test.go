package recordlog

import (
	"testing"

	"shardstream/test/harness/memfs"
)

func TestLazyLogPreparesStandbysOnceItIsUsed(t *testing.T) {
	l := open(t, Config{Dir: "/data", FS: memfs.New(), JournalFileSize: 2 * lazyFileSize, DiskReserve: -1, Lazy: true})
	defer l.Close()
	r, j := create(t, l, key(0)), l.journal
	if size := j.liveBytes(); size != lazyFileSize {
		t.Errorf("the first file has %d bytes", size)
	}
	for j.active() <= lazyFiles {
		if begun := l.standbyNumber.Load(); begun > lazyFiles+1 && j.active() <= lazyFiles {
			t.Fatalf("the log has begun %d files", begun)
		}
		add(t, r, 1, 64<<10)
	}
	waitFor(t, func() bool {
		j.mu.Lock()
		defer j.mu.Unlock()
		return len(j.standbys) >= standbysWanted
	})
}
