package recordlog

import (
	"testing"

	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// A truncation arrives between a flush's write and its sync. Its saved state still describes the batches as unsynced.
func TestTruncationDuringAFlushKeepsEarlierBatches(t *testing.T) {
	disk := memfs.New()
	l := open(t, small(disk))
	r, other := create(t, l, key(0)), create(t, l, key(1))
	l.pause()
	defer l.resume()
	var batches []stream.Batch
	for range 3 {
		batches = append(batches, add(t, r, 1000, 100))
	}
	for files := len(l.journal.filesNow()); len(l.journal.filesNow()) == files; {
		add(t, other, 1000, 100)
	}

	must(t, l.spill(r))
	dropTail(r)
	must(t, r.Truncate(2))
	f, err := l.cache.get(r.key, r.segs[0])
	must(t, err)
	must(t, l.syncSegment(r, f, r.gen, false))
	l.cache.release(f)
	must(t, l.checkpoint(0))

	recovered := open(t, small(disk.CrashClone(1, false)))
	wantBatches(t, recovered.Replica(key(0)), batches[:2])
}
