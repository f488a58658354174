package mirrorcheck

import (
	"fmt"
	"testing"

	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func TestOnlyGapsWithinTheRetainedRecordsAreRisks(t *testing.T) {
	const hourMs = 3600_000
	for name, c := range map[string]struct {
		nowMs, trimMs int64
		trimOffset    uint64
		want          string
	}{
		"all retained":        {24 * hourMs, 0, 0, "5 gaps"},
		"older ones expired":  {26 * hourMs, 0, 0, "1 gap"},
		"all expired":         {28 * hourMs, 0, 0, ""},
		"a record before one": {4 * hourMs, 2 * hourMs, 49, "1 gap"},
		"trimmed up to it":    {4 * hourMs, 2 * hourMs, 50, ""},
	} {
		v := (&metadata.View{}).Apply([]*pb.MetadataEvent{{
			Streams: []*pb.Stream{{Id: 1, Name: "orders", RetentionHours: 24, Mirror: &pb.Mirror{}, LastTrim: &pb.LastTrim{BeforeMs: c.trimMs}}},
			Shards:  []*pb.Shard{{StreamId: 1, Trimmed: &pb.TrimOffset{Offset: c.trimOffset}}},
		}}).Stream(1)
		status := &pb.MirrorStatus{
			AtMs: c.nowMs, ThroughMs: c.nowMs, Gaps: 5, LastGaps: []*pb.MirrorGap{{Shard: 7, AtMs: hourMs}, {Offset: 50, AtMs: 3 * hourMs}},
		}
		m := MirrorOf(v, mirrorstate.SavedMirror{MirrorStatus: status}, nil, c.nowMs)
		want := "[]"
		if c.want != "" {
			want = "[the promotion loses the records of " + c.want + " in the copy]"
		}
		if got := fmt.Sprint(m.PromotionWarnings()); got != want || m.Gaps != 5 {
			t.Errorf("%s: got %s and %d gaps, want %s", name, got, m.Gaps, want)
		}
	}
}
