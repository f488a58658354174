package copier

import (
	"context"
	"errors"
	"testing"

	"shardstream/admin/lag"
	"shardstream/gateway/delivery/outcall/source"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func TestStandbyCountsTheWorkAheadOfAParent(t *testing.T) {
	following(t, func(s *sites) {
		s.step(2*round, func() {
			s.split()
			s.fill(1, 5)
			s.fill(2, 5)
		})
		for parent, want := range map[int]uint64{9: 5, 10: 0} {
			s.step(round, func() { s.counterpartAt(parent, 4, 1) })
			if got := s.shown().Standbys[0].AheadOfParents; got != want {
				t.Errorf("with the parent at %d of 10, the standby repeats %d records, want %d", parent, got, want)
			}
		}
	})
}

func TestStalledSourceStallsTheChain(t *testing.T) {
	inSites(t, func(s *sites) {
		s.step(round, func() { s.inventory.Stalled = true })
		s.expectTroubles(lag.Behind)
		if !s.shown().IsStalled() {
			t.Error("the next mirror of the chain would not learn of the stall")
		}
		s.step(round, func() { s.inventory.Stalled = false })
		s.expectTroubles()
	})
}

func TestStartCheckAsksUntilAPositionHasReachedTheStart(t *testing.T) {
	const fromMs, now = 5000, 9000
	arrived := func(ms int64) source.Page { return source.Page{Records: []source.Record{{ArrivalMs: ms}}} }
	var check startCheck
	for _, step := range []struct {
		why    string
		offset stream.Offset
		page   source.Page
		err    error
		want   bool
	}{
		{"an omitted record", 3, arrived(fromMs - 1), nil, true},
		{"an empty page before the start", 4, source.Page{BehindMs: 6000}, nil, true},
		{"a failed call", 5, source.Page{}, errors.New("down"), true},
		{"an idle shard", 6, source.Page{}, nil, false},
		{"a later position needs no call", 7, source.Page{}, errors.New("down"), false},
		{"a rewind to the start", 5, arrived(fromMs), nil, false},
		{"a rewind before the start", 3, arrived(fromMs - 1), nil, true},
	} {
		read := func(context.Context, *pb.Mirror, stream.SequenceNumber) (source.Page, error) {
			return step.page, step.err
		}
		m := &mirror{stored: &pb.Mirror{FromMs: fromMs}, cfg: &Config{NowMs: func() int64 { return now }, Inventory: &InventoryConfig{RecordAfter: read}}}
		if got := check.anyBefore(t.Context(), m, []stream.SequenceNumber{stream.ContinuationSequence(0, 1, step.offset, 0)}); got != step.want {
			t.Errorf("%s: got %t", step.why, got)
		}
	}
}
