package lag

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestSizeIncludesTheArchive(t *testing.T) {
	spans := []*pb.ArchiveSpan{{End: 100}}
	measured := &pb.ShardArchive{Spans: spans, Size: &pb.ArchiveSize{End: 80, Bytes: 800}}
	for name, c := range map[string]struct {
		archive *pb.ShardArchive
		start   uint64
		want    Size
	}{
		"measured":       {measured, 0, Size{Records: 110, Bytes: 1500}},
		"partly expired": {measured, 60, Size{Records: 50, Bytes: 900}},
		"not measured":   {&pb.ShardArchive{Spans: spans}, 0, Size{Records: 110, Bytes: 5500}},
	} {
		var got Size
		local := &pb.ReaderProgress{Offset: 100, SpanEnd: 110, SpanBytes: 500}
		got.add(&pb.Shard{Archive: c.archive}, &pb.ShardProgress{Start: c.start, HighWatermark: 110, Readers: []*pb.ReaderProgress{local}})
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestSizesNeedOneCallAndNameGaps(t *testing.T) {
	w := newWorld(t)
	w.offline = true
	orders, left := w.Meta.StreamByName("orders"), w.Meta.StreamByName("left")
	sizes := w.MeasureSizes(t.Context(), orders, left)
	if sizes[orders.Id] != (Size{Records: 30, Partial: true, Reach: Reach{OldestMs: 10_000}}) || sizes[left.Id] != (Size{Records: 10}) || w.calls != 1 {
		t.Errorf("%+v after %d calls", sizes, w.calls)
	}
}
