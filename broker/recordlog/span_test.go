package recordlog

import (
	"testing"

	"shardstream/broker/recordlog/vfs"
	"shardstream/stream"
)

func TestSpanFollowsTheSizesOfRecords(t *testing.T) {
	cfg := small(vfs.NewMem())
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
