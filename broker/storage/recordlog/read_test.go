package recordlog

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"

	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

func TestDrainReadsSegmentsAboutOnce(t *testing.T) {
	for _, batchSize := range []int{50_000, 130_000, 400_000} {
		fs := countingFS{memfs.New(), new(atomic.Int64)}
		r := create(t, open(t, Config{Dir: "/data", FS: fs, DiskReserve: -1, JournalFileSize: 1 << 20}), key(1))
		stored := 0
		func() {
			// Keep the flusher away. Each of its spills ends in padding, where a read can load one batch in vain.
			r.log.pause()
			defer r.log.resume()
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

func TestReadIntoUsesTheCallersMemory(t *testing.T) {
	r := create(t, open(t, Config{Dir: "/data", FS: memfs.New(), DiskReserve: -1, JournalFileSize: 1 << 20}), key(1))
	stored := bytes.Clone(add(t, r, 1000, 5000))
	onlyOnDisk(t, r)
	memory := bytes.Repeat([]byte{0xff}, 1<<20)
	batches, err := r.ReadInto(t.Context(), func(n int) []byte { return memory[:n] }, 0, r.End(), 1<<19)
	must(t, err)
	if len(batches) != 1 || !bytes.Equal(batches[0], stored) || &batches[0][0] != &memory[0] {
		t.Errorf("got %d batches, want the stored batch in the given memory", len(batches))
	}
}

func TestCanceledReadIsNoCorruption(t *testing.T) {
	disk := memfs.New()
	r := create(t, open(t, Config{Dir: "/data", FS: disk, DiskReserve: -1, JournalFileSize: 1 << 20}), key(1))
	for range 20 {
		add(t, r, 1000, 200_000)
	}
	onlyOnDisk(t, r)
	// The context ends before the first read of the disk, or during that read, which is then too short for a batch.
	for _, isEarly := range []bool{true, false} {
		ctx, cancel := context.WithCancel(t.Context())
		if isEarly {
			cancel()
		}
		disk.OnRead(cancel)
		if batches, err := r.ReadInto(ctx, nil, 0, r.End(), 1); len(batches) > 0 || stream.KindOf(err) != stream.Unavailable {
			t.Errorf("got %d batches and the error %v", len(batches), err)
		}
		if batches, err := r.ReadInto(t.Context(), nil, 0, r.End(), 1); len(batches) != 1 || err != nil || r.Corrupt() {
			t.Errorf("the next read got %d batches and the error %v; corrupt: %t", len(batches), err, r.Corrupt())
		}
	}
}
