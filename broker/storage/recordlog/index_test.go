package recordlog

import (
	"sync/atomic"
	"testing"
	"time"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// countingFS counts the bytes that are read from segments.
type countingFS struct {
	*memfs.FS
	read *atomic.Int64
}

type countingFile struct {
	vfs.File
	read *atomic.Int64
}

func (c countingFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	f, err := c.FS.Open(name, mode)
	if err == nil && holdsBatches(name) {
		f = countingFile{f, c.read}
	}
	return f, err
}

func (f countingFile) ReadAt(p []byte, off int64) (int, error) {
	f.read.Add(int64(len(p)))
	return f.File.ReadAt(p, off)
}

// readCost reads one batch, and returns the bytes that came from segments.
func readCost(t *testing.T, fs countingFS, r *Replica, o stream.Offset) int64 {
	t.Helper()
	fs.read.Store(0)
	if got, err := r.Read(o, o+1, 1); err != nil || len(got) != 1 || got[0].Base() != o {
		t.Fatalf("a read at %d: %d batches, %v", o, len(got), err)
	}
	return fs.read.Load()
}

// longSegments returns a configuration with one segment for each replica, and one open file.
func longSegments() (countingFS, Config) {
	fs := countingFS{memfs.New(), new(atomic.Int64)}
	cfg := small(fs)
	cfg.SegmentSize, cfg.MaxOpenFiles, cfg.JournalBudget, cfg.JournalFileSize = 64<<20, 1, 4<<20, 512<<10
	cfg.admitWait = time.Minute // appends wait for checkpoints, which are slow on a busy machine
	return fs, cfg
}

// TestNoScanAfterAPowerLoss reads anywhere in unsealed segments, and then seals them.
func TestNoScanAfterAPowerLoss(t *testing.T) {
	// The worst offset takes 9 × indexEvery, and the times of checkpoints decide which offset that is.
	const most = 12 * indexEvery
	for _, batches := range []stream.Offset{40, 1000} { // the hint has no room for 1,000 entries
		fs, cfg := longSegments()
		l := open(t, cfg)
		rs := []*Replica{create(t, l, key(1)), create(t, l, key(2))}
		for i := range batches {
			add(t, rs[0], int64(i)*1e9, 60_000)
			add(t, rs[1], int64(i), 10_000)
		}
		must(t, flushNow(rs[0]), flushNow(rs[1]), checkpointNow(l))
		fs.FS = fs.CrashClone(1, false)
		cfg.FS, cfg.SegmentSize = fs, 1
		l = open(t, cfg)
		for _, r := range l.Replicas() {
			for _, o := range []stream.Offset{batches - 1, batches / 2, 0} {
				if n := readCost(t, fs, r, o); n > most {
					t.Errorf("%d batches: the one at %d took %d bytes", batches, o, n)
				}
			}
			fs.read.Store(0)
			add(t, r, 1e13, 100)
			onlyOnDisk(t, r)
			if n := fs.read.Load(); n > 2*pageSize || len(r.segs) != 2 {
				t.Errorf("%d batches: the seal read %d bytes, and left %d segments", batches, n, len(r.segs))
			}
			if n := readCost(t, fs, r, batches*3/4); n > most {
				t.Errorf("%d batches: a read of the sealed segment took %d bytes", batches, n)
			}
		}
	}
}

// TestReadersFillTheIndex removes the hint, as if a release without hints had written the segment.
func TestReadersFillTheIndex(t *testing.T) {
	fs, cfg := longSegments()
	l := open(t, cfg)
	r := create(t, l, key(1))
	for range 100 {
		add(t, r, 1, 20_000)
	}
	must(t, flushNow(r), checkpointNow(l), l.Close())
	must(t, overwrite(fs, l.segmentPath(r.key, 0), make([]byte, pageSize-hintPos), hintPos))
	r = open(t, cfg).Replica(r.key)
	if first, second := readCost(t, fs, r, 90), readCost(t, fs, r, 80); first < 1<<20 || second > 4*indexEvery {
		t.Errorf("the first read took %d bytes, and the second %d", first, second)
	}
}

// TestWrongHint puts back a hint from before a cut, as a release without hints would leave it.
func TestWrongHint(t *testing.T) {
	fs, cfg := longSegments()
	l := open(t, cfg)
	r := create(t, l, key(1))
	var want []stream.Batch
	for range 50 {
		want = append(want, add(t, r, 1, 20_000))
	}
	onlyOnDisk(t, r)
	page := content(t, fs.FS, l.segmentPath(r.key, 0))[:pageSize]
	must(t, r.Truncate(5))
	for want = want[:5]; len(want) < 100; {
		want = append(want, add(t, r, 1, 13_000))
	}
	must(t, flushNow(r), checkpointNow(l), l.Close(), overwrite(fs, l.segmentPath(r.key, 0), page, 0))
	r = open(t, cfg).Replica(r.key)
	for o := range stream.Offset(100) {
		readCost(t, fs, r, 99-o)
	}
	wantBatches(t, r, want)
}
