package recordlog

import (
	"testing"

	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

func TestSpanFollowsTheSizesOfRecords(t *testing.T) {
	cfg := small(memfs.New())
	cfg.JournalBudget = 64 << 20 // checkpoints would add padding
	r := create(t, open(t, cfg), key(0))
	var sizes []int64
	for i := range 1100 {
		sizes = append(sizes, int64(len(add(t, r, 1, 30+i/1000*8000))))
		if i%50 == 0 || i >= 1000 && i < 1095 {
			must(t, flushNow(r))
		}
	}
	const want = 200 << 10
	for from := stream.Offset(0); from < r.End(); from += 7 {
		end, estimate := r.Span(from, r.End(), want)
		var bytes int64
		for _, size := range sizes[from:end] {
			bytes += size
		}
		if end <= from || max(bytes-estimate, estimate-bytes) > cfg.SegmentSize || estimate > want+9000 || estimate < want && end != r.End() {
			t.Fatalf("the span [%d,%d) has %d bytes, estimated as %d", from, end, bytes, estimate)
		}
	}
	if end, _ := r.Span(1050, 1060, 1); end != 1051 {
		t.Errorf("a tiny span ends at %d", end)
	}
	r.TrimTo(1000)
	if end, _ := r.Span(0, r.End(), want); end == 0 || end > want/assumedRecordSize {
		t.Errorf("a span below the log's start ends at %d", end)
	}
}

func TestUncompressedSpanCountsTheRecordsOwnBytes(t *testing.T) {
	const size, want = 16 << 10, 10 * 16 << 10
	cfg := small(memfs.New())
	cfg.JournalBudget = 64 << 20
	r := create(t, open(t, cfg), key(0))
	fill := func(to stream.Offset, compressed bool) {
		for r.End() < to {
			b := batch(r.key.Shard, r.Epoch(), r.End(), 1, 1, size)
			if compressed {
				b = b.Compress(nil, stream.S2)
				b.Stamp(r.Epoch(), r.End(), 1)
			}
			must(t, r.log.Admit(t.Context(), len(b)))
			must(t, appendWait(r, b))
		}
		must(t, flushNow(r))
	}
	check := func(when string, maxReads int) {
		t.Helper()
		if !r.Sample(r.Start(), r.End(), func() bool { maxReads--; return maxReads >= 0 }) {
			t.Fatalf("%s: too many reads", when)
		}
		// A span can be wrong by the segments at its ends, and by the distance between two samples.
		for from := r.Start(); from+30 < r.End(); from++ {
			if end, bytes := r.UncompressedSpan(from, r.End(), want); end < from+4 || end > from+25 || bytes < want {
				t.Fatalf("%s: the span [%d,%d) has %d bytes, want about 10 records", when, from, end, bytes)
			}
		}
	}
	fill(60, true)
	must(t, r.Truncate(30))
	fill(50, false)
	fill(100, true)
	check("after a cut", 0)

	must(t, checkpointNow(r.log)) // a start tallies the batches that the journal still has
	must(t, r.log.Close())
	r = open(t, cfg).Replica(key(0))
	if r.Sample(0, r.End(), func() bool { return false }) {
		t.Error("after a start, Sample needs no reads")
	}
	check("after a start", samplesPerRange)
	fill(130, true)
	check("with the samples", 1)

	r.TrimTo(129)
	if fill(131, true); len(r.tallies) > 2 {
		t.Errorf("%d tallies remain for two records", len(r.tallies))
	}
}
