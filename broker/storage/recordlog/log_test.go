package recordlog

import (
	"sync/atomic"
	"testing"
	"time"

	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

func TestAppendReadReopen(t *testing.T) {
	fs := memfs.New()
	l := open(t, small(fs))
	var want [3][]stream.Batch
	for i := range 3 {
		create(t, l, key(i))
	}
	for n := range 400 {
		for i := range 3 {
			want[i] = append(want[i], add(t, l.Replica(key(i)), int64(1000+n), 100+(n*37)%900))
		}
	}
	check := func(l *Log) {
		t.Helper()
		for i := range 3 {
			wantBatches(t, l.Replica(key(i)), want[i])
		}
	}
	check(l)
	s := l.Stats()
	if s.Checkpoints == 0 || s.Spills == 0 || s.OpenSegments > 4 || s.JournalSize > 640<<10 {
		t.Fatalf("the test does not reach checkpoints and spills within bounds: %+v", s)
	}
	for range 3 {
		must(t, l.Close())
		l = open(t, small(fs))
		if r := l.Recovery(); len(r.Corruption) > 0 || r.TornFrames > 0 {
			t.Fatalf("recovery after a clean stop: %+v", r)
		}
		check(l)
	}
	v, err := Verify("/data", fs.Clone(), nil)
	if err != nil || !v.OK() {
		t.Fatalf("Verify: %v %+v", err, v)
	}
}

// TestClockWasAhead creates a segment while the node's clock is years ahead. When the clock
// is right again, segments must still be sealed by age, or retention could not delete them.
func TestClockWasAhead(t *testing.T) {
	cfg := small(memfs.New())
	cfg.SegmentAge = time.Hour
	var now atomic.Int64
	now.Store(1e15)
	cfg.Now = func() time.Time { return time.UnixMilli(now.Load()) }
	l := open(t, cfg)
	r := spilledReplica(t, l, 1)
	now.Store(1e12)
	add(t, r, 2000, 100)
	l.pause()
	defer l.resume()
	if err := l.flushReplica(r); err != nil || len(r.segs) != 2 {
		t.Errorf("%d segments, want 2: %v", len(r.segs), err)
	}
}

// TestSmallerJournalBudget reopens a log with a budget below the size of one
// journal file. The idle log must not run checkpoints continuously.
func TestSmallerJournalBudget(t *testing.T) {
	cfg := small(memfs.New())
	cfg.JournalBudget, cfg.JournalFileSize = 32<<20, 4<<20
	l := open(t, cfg)
	r := create(t, l, key(1))
	for r.End() < 1000 {
		add(t, r, 1, 5000)
	}
	must(t, l.Close())
	cfg.JournalBudget, cfg.JournalFileSize = 1<<20, 128<<10
	l = open(t, cfg)
	l.catchUp()
	before := l.Stats().Checkpoints
	for range 10 {
		l.catchUp()
	}
	if n := l.Stats().Checkpoints - before; n > 1 {
		t.Errorf("%d checkpoints, and nothing was written", n)
	}
}

// TestJournalReusesItsFiles checks that a journal that has reached its size fills no more files with
// zeros, which would double its writes.
func TestJournalReusesItsFiles(t *testing.T) {
	const fileSize = 128 << 10
	l := open(t, Config{Dir: "/data", FS: memfs.New(), JournalBudget: 16 * fileSize, JournalFileSize: fileSize})
	defer l.Close()
	r, j := create(t, l, key(0)), l.journal
	files := map[uint64]bool{} // the numbers of the files that this test has written to
	fill := func(more int) {
		for want := len(files) + more; len(files) < want; files[j.active()] = true {
			add(t, r, 1, 16<<10)
			l.catchUp()
			waitFor(t, func() bool {
				j.mu.Lock()
				defer j.mu.Unlock()
				return len(j.standbys) >= standbysWanted
			})
		}
	}
	count := func() int {
		j.mu.Lock()
		defer j.mu.Unlock()
		return len(j.files) + len(j.standbys)
	}
	fill(30)
	for range 30 {
		before := count()
		if fill(1); count() < before {
			t.Fatalf("the journal has deleted a file that it will need again: %d files, then %d", before, count())
		}
	}
	if size := int64(count()) * fileSize; size > l.cfg.JournalBudget {
		t.Errorf("the journal has %d bytes", size)
	}
}
