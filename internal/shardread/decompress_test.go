package shardread

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/stream"
	"shardstream/test/harness/testkit"
)

// megabyte returns an answer with 100 records, whose bytes are their offsets.
func megabyte(request byte) Response {
	b := stream.NewBatch(nil, stream.ShardID{Stream: 1}, [16]byte{request}, [16]byte{}, 1)
	for i := range byte(100) {
		b = b.AppendRecord(stream.Record{Data: bytes.Repeat([]byte{i}, 10_000)})
	}
	stream.FinishBatch(b, 100)
	b = b.Compress(nil, stream.S2)
	b.Stamp(1, 0, 1)
	return Response{RawBatches: [][]byte{b}}
}

func TestUnfinishedBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		smallReadsUnpackOnce(t)
		memoryIsBounded(t)
		time.Sleep(forgetAfter)
		if synctest.Wait(); len(unfinished.batches) > 0 {
			t.Error("the batches of readers that have left stay in memory")
		}
	})
}

func smallReadsUnpackOnce(t *testing.T) {
	a := megabyte(0)
	allocated := testkit.Allocated(func() {
		for from := uint64(0); from < 100; from += 2 {
			p, err := a.Open(from, Limits{Bytes: 25_000}, nil)
			if err != nil || p.End != from+2 || p.Bytes != 20_000 || p.More != (p.End < 100) {
				t.Fatalf("from %d: %d bytes up to %d, %v", from, p.Bytes, p.End, err)
			}
			for o, r := range p.Batches[0].Records() {
				if r.Data[0] != byte(o) {
					t.Fatalf("offset %d has record %d", o, r.Data[0])
				}
			}
		}
	})
	if allocated > 3<<20 || unfinished.find(header(a.RawBatches[0]), false) != nil {
		t.Errorf("allocated %d bytes, and kept %d", allocated, unfinished.bytes)
	}
}

func memoryIsBounded(t *testing.T) {
	for request := range byte(80) {
		_, err := megabyte(request+1).Open(0, Limits{Records: 1}, nil)
		testkit.Must(t, err)
	}
	unfinished.mu.Lock()
	defer unfinished.mu.Unlock()
	if n := len(unfinished.batches); n != maxUnfinished/1_001_000 {
		t.Errorf("%d batches of 1 MB are in memory", n)
	}
}

func TestMeasureUnpacksNothing(t *testing.T) {
	a, p := megabyte(0), Page{}
	if n := testkit.Allocated(func() { p, _ = a.Measure(0, Limits{}, nil) }); n > 100_000 || p.Bytes != 1e6 || p.Uncompressed < p.Bytes {
		t.Errorf("%d bytes allocated for a page of %d bytes, %d unpacked", n, p.Bytes, p.Uncompressed)
	}
}
