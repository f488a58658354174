package dispatch

import (
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

// expectLost checks the count of expired records, before and after a failover.
func (r *rig) expectLost(want uint64) {
	r.t.Helper()
	r.pass(0)
	before, _ := r.Account(0)
	r.failOver()
	after, _ := r.Account(0)
	if before.GetExpired() != want || after.GetExpired() != want || before.GetExpiredMs() != after.GetExpiredMs() {
		r.t.Fatalf("the losses are {%v}, and {%v} after a failover; want %d", before, after, want)
	}
}

func TestEachExpiredRecordCountsOnce(t *testing.T) {
	for _, ledgerRuns := range []int{DefaultLimits.LedgerRuns, 1} { // without and with compactions
		limits := DefaultLimits
		limits.LedgerRuns = ledgerRuns
		r := newRig(t, limits, 3)
		r.do(acknowledge, r.expect(peek, "0/0#1 0/1#1 0/2#1")[0], 0)
		r.do(acknowledge, r.expect(peek, "0/1#2 0/2#2")[1], 0)
		r.expect(peek, "")
		r.SetWatermark(&pb.Mark{Epoch: 1, LogStart: 1, HighWatermark: 20})
		r.expectLost(0)
		r.SetWatermark(&pb.Mark{Epoch: 1, LogStart: 5, HighWatermark: 20})
		r.expectLost(3) // a dead letter and two fresh records

		held := r.expect(&pb.ReceiveRequest{Limit: 2, VisibilityMs: 60_000}, "0/5#1 0/6#1")
		r.do(acknowledge, held[1], 0)
		gone := &pb.Settlement{Action: pb.Settlement_ACTION_GONE, Receipt: held[0].Receipt, GoneTo: 9}
		r.call(&Call{Settle: &pb.SettleRequest{Settlements: []*pb.Settlement{gone, gone}}})
		r.expectLost(6)

		shards := []*pb.Shard{{State: pb.ShardState_SHARD_STATE_EXPIRED, FinalOffset: 20}, r.cfg.Shards[1]}
		r.SetMetadata(r.cfg.Queue, shards)
		r.expectLost(17)
		for range 20 {
			r.do(acknowledge, held[1], 0)
		}
		r.SetWatermark(&pb.Mark{Epoch: 1, LogStart: 10, HighWatermark: 20}) // a late mark
		r.expectLost(17)
	}
}

func TestRecordsBeforeTheTrimHorizonAreNoLoss(t *testing.T) {
	r := newRig(t, DefaultLimits, 4)
	r.SetMetadata(&pb.Queue{Position: "TRIM_HORIZON"}, r.cfg.Shards)
	r.SetWatermark(&pb.Mark{Shard: 1, Epoch: 1, LogStart: 100, HighWatermark: 110})
	r.expectLost(0)
	r.SetWatermark(&pb.Mark{Shard: 1, Epoch: 1, LogStart: 101, HighWatermark: 110})
	r.SetWatermark(&pb.Mark{Epoch: 1, LogStart: 2, HighWatermark: 4})
	r.expectLost(3)
}

func TestActivityOfWorkers(t *testing.T) {
	r := newRig(t, DefaultLimits, 1)
	expect := func(after string, called, failing bool, blocked uint32) {
		t.Helper()
		_, a := r.Account(r.unixMs)
		if a.NowMs-a.CalledMs < 1000 != called || a.FailingMs > 0 != failing || a.BlockedShards != blocked {
			t.Errorf("after %s: %v", after, a)
		}
	}
	r.failOver()
	expect("a failover", true, false, 0)
	r.pass(time.Hour)
	r.expect(&pb.ReceiveRequest{Limit: 1, Dead: true}, "")
	expect("a look at the dead letters", false, false, 0)
	for i := range uint32(3) {
		r.pass(blockedAfter / 2)
		r.do(pb.Settlement_ACTION_RETURN, r.expect(hold, "0/0#1")[0], 0)
		expect("a gateway has given the record back", true, false, i/2)
	}
	r.do(pb.Settlement_ACTION_HIDE, r.expect(hold, "0/0#1")[0], 0)
	again := r.expect(hold, "0/0#2")
	expect("a worker has failed", true, true, 0)
	r.do(acknowledge, again[0], 0)
	expect("an acknowledgement", true, false, 0)
}
