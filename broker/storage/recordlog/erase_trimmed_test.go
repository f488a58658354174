package recordlog

import (
	"bytes"
	"slices"
	"testing"

	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// TestEraseTrimmedLeavesNoCopy also cuts the power at each sync of the erasure.
func TestEraseTrimmedLeavesNoCopy(t *testing.T) {
	const total, start = 40, 15
	disk := memfs.New()
	cfg := small(disk)
	manual(&cfg)
	l := open(t, cfg)
	r := create(t, l, key(1))
	var all []stream.Batch
	for i := range total {
		all = append(all, add(t, r, int64(1000+i), 500))
		if i == 30 { // the segment in which the replica starts then has unsynced batches too
			must(t, flushNow(r))
		}
	}
	hasTrimmed := func(fs *memfs.FS) bool {
		fs = fs.Clone()
		for name := range fs.Files() {
			text := content(t, fs, name)
			if slices.ContainsFunc(all[:start], func(b stream.Batch) bool { return bytes.Contains(text, b) }) {
				return true
			}
		}
		return false
	}
	erase := func(l *Log) {
		l.Replica(key(1)).TrimTo(start)
		l.EraseTrimmed(l.Replica(key(1)))
		for range purgeTicks {
			must(t, l.eraseIfDue(nil))
		}
	}

	crashes := make(chan *memfs.FS, 1000)
	disk.OnSync(func() { crashes <- disk.CrashClone(uint64(len(crashes)), true) })
	erase(l)
	disk.OnSync(nil)
	crashes <- disk.Clone()
	for len(crashes) > 0 {
		cfg, fs := cfg, <-crashes
		cfg.FS = fs
		l := open(t, cfg)
		r := l.Replica(key(1))
		wantBatches(t, r, all[r.Start():])
		erase(l)
		waitFor(t, func() bool { return !hasTrimmed(fs) })
		wantBatches(t, r, all[start:])
		must(t, l.Close())
	}

	// The copy takes truncations and appends like any other segment.
	must(t, r.Truncate(total-5))
	want := append(slices.Clone(all[start:total-5]), add(t, r, 2000, 300))
	onlyOnDisk(t, r)
	wantBatches(t, r, want)
	wantBatches(t, crashed(t, l, cfg).Replica(key(1)), want)
}
