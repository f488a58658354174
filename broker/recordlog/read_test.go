package recordlog

import (
	"sync/atomic"
	"testing"

	"shardstream/broker/recordlog/vfs"
	"shardstream/stream"
)

func TestDrainReadsSegmentsAboutOnce(t *testing.T) {
	for _, batchSize := range []int{50_000, 130_000, 400_000} {
		fs := countingFS{vfs.NewMem(), new(atomic.Int64)}
		r := create(t, open(t, Config{Dir: "/data", FS: fs, DiskReserve: -1, JournalFileSize: 1 << 20}), key(1))
		stored := 0
		func() {
			// Keep the flusher away. Each of its spills ends in padding, where a read can load one batch in vain.
			r.log.segMu.Lock()
			defer r.log.segMu.Unlock()
			for stored < 6<<20 {
				stored += len(add(t, r, 1000, batchSize))
			}
		}()
		onlyOnDisk(t, r)
		fs.read.Store(0)
		for from := stream.Offset(0); from < r.End(); {
			batches, err := r.Read(from, r.End(), 1<<20)
			must(t, err)
			from = batches[len(batches)-1].End()
		}
		if read := int(fs.read.Load()); read < stored || read > stored*3/2 {
			t.Errorf("batches of %d bytes: read %d bytes of %d", batchSize, read, stored)
		}
	}
}
