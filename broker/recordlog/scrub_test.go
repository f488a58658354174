package recordlog

import (
	"testing"

	"shardstream/broker/recordlog/vfs"
)

// TestScrubContinuesAfterARestart stops each scrub at its first pause. Together they must still get to the
// last replica. A whole scrub then also covers what lies before its start.
func TestScrubContinuesAfterARestart(t *testing.T) {
	fs := vfs.NewMem()
	cfg := small(fs)
	cfg.JournalBudget, cfg.JournalFileSize, cfg.SegmentSize = 2<<20, 256<<10, 256<<10
	l := open(t, cfg)
	for i := range 4 {
		r := create(t, l, key(i))
		for range 5 {
			add(t, r, 1, 200_000)
		}
		onlyOnDisk(t, r)
	}
	must(t, checkpointNow(l), fs.Flip(l.segmentPath(key(3), 0), 8*10_000))
	stopped := make(chan struct{})
	close(stopped)
	for starts := 0; len(l.Corruption()) == 0; starts++ {
		if starts == 10 {
			t.Fatal("no scrub gets to the last replica")
		}
		must(t, l.Close())
		l = open(t, cfg)
		l.scrub(stopped)
	}
	must(t, fs.Flip(l.segmentPath(key(0), 0), 8*10_000))
	if l.scrub(nil); len(l.Corruption()) != 2 {
		t.Errorf("damage after a whole scrub: %v", l.Corruption())
	}
}
