package dispatch

import (
	"maps"
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

func TestPositionIsTheFirstUnacknowledgedRecord(t *testing.T) {
	r := newRig(t, DefaultLimits, 3)
	expect := func(offset uint64) { // shard 1 never has a mark
		t.Helper()
		s, err := r.Snapshot()
		if got := s.Positions(); err != nil || !maps.Equal(got, map[uint32]uint64{0: offset}) {
			t.Errorf("got %v, %v, want the offset %d", got, err, offset)
		}
	}
	held := r.expect(hold, "0/0#1 0/1#1 0/2#1")
	expect(0)
	r.do(acknowledge, held[0], 0)
	r.do(acknowledge, held[2], 0)
	expect(1)
	r.pass(time.Minute)
	r.expect(peek, "0/1#2")
	r.expect(peek, "")
	dead := r.expect(&pb.ReceiveRequest{Limit: 1, VisibilityMs: 60_000, Dead: true}, "0/1#3")
	expect(1)
	r.do(acknowledge, dead[0], 0)
	expect(3)
}

func TestOutOfOrderCountsAcknowledgementsBeyondThePosition(t *testing.T) {
	r := newRig(t, DefaultLimits, 3)
	expect := func(records uint64, ageS int64, failed bool) {
		t.Helper()
		s, err := r.Snapshot()
		if got := s.OutOfOrder(r.unixMs); err != nil || got.Records != records || got.AgeMs/1000 != ageS || got.Failed != failed {
			t.Errorf("got %v, %v, want %d records, %d s, failed %t", got, err, records, ageS, failed)
		}
	}
	held := r.expect(hold, "0/0#1 0/1#1 0/2#1")
	r.do(acknowledge, held[0], 0)
	expect(0, 0, false)
	r.do(acknowledge, held[2], 0)
	r.pass(time.Second)
	expect(1, 1, false)
	r.pass(time.Minute)
	r.expect(peek, "0/1#2")
	r.expect(peek, "")
	expect(1, 0, true)
	dead := r.expect(&pb.ReceiveRequest{Limit: 1, VisibilityMs: 60_000, Dead: true}, "0/1#3")
	r.do(acknowledge, dead[0], 0)
	expect(0, 0, false)
}
