package dispatch

import (
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func startingAt(offset uint64) map[uint32]*pb.QueueStart {
	return map[uint32]*pb.QueueStart{0: {Offset: offset}}
}

// replace makes the queue a standby of the next generation, as the node would.
func (r *rig) replace(starts map[uint32]*pb.QueueStart) {
	r.t.Helper()
	r.SetMetadata(&pb.Queue{MaxReceives: 2, Standby: true, Generation: r.cfg.Queue.Generation + 1, Starts: starts}, r.cfg.Shards)
	if _, err := r.Step(r.elapsed, 1); stream.KindOf(err) != stream.NotLeader {
		r.t.Fatalf("the leader of the earlier generation goes on: %v", err)
	}
	r.failOver()
}

// follow moves the starts of a standby, and ends the standby unless activatedMs is 0.
func (r *rig) follow(starts map[uint32]*pb.QueueStart, activatedMs int64) {
	q := &pb.Queue{MaxReceives: 2, Standby: activatedMs == 0, ActivatedMs: activatedMs, Generation: r.cfg.Queue.Generation, Starts: starts}
	r.SetMetadata(q, r.cfg.Shards)
	r.pass(0)
}

func TestStandbyKeepsNothingOfEarlierStarts(t *testing.T) {
	for _, failsOver := range []bool{false, true} {
		limits := DefaultLimits
		limits.LedgerRuns = 1
		r := newRig(t, limits, 5)
		r.replace(startingAt(4))
		r.expect(peek, "")
		for range 40 { // these entries cause a compaction
			r.do(acknowledge, &pb.Delivery{Receipt: &pb.Receipt{}}, 0)
		}
		if r.log.start == 0 {
			t.Fatal("the ledger was not compacted")
		}
		r.follow(startingAt(2), 0)
		r.SetMetadata(r.cfg.Queue, append(r.cfg.Shards, &pb.Shard{Number: 2, Leader: 1, Epoch: 1}))
		r.SetWatermark(&pb.Mark{Shard: 2, Epoch: 1, HighWatermark: 1})
		r.expect(peek, "")
		if failsOver {
			r.failOver()
		}
		r.follow(startingAt(2), 1)
		r.expect(hold, "2/0#1 0/2#1 0/3#1 0/4#1")
	}
}

func TestNewGenerationDropsTheEarlierState(t *testing.T) {
	r := newRig(t, DefaultLimits, 3)
	r.do(acknowledge, r.expect(peek, "0/0#1 0/1#1 0/2#1")[0], 0)
	r.expect(peek, "0/1#2 0/2#2")
	r.expect(peek, "")
	old := r.expect(deadLetters, "0/1#3 0/2#3")
	r.replace(nil)
	r.follow(nil, 1)
	r.pass(time.Hour)
	r.expect(deadLetters, "")
	r.do(acknowledge, old[0], 0)
	fresh := r.expect(peek, "0/0#1 0/1#1 0/2#1")
	if fresh[0].Generation != 1 {
		t.Errorf("got %v", fresh[0])
	}
	r.do(acknowledge, fresh[2], 0)
	r.failOver()
	r.expect(peek, "0/0#2 0/1#2")

	// A restore takes the metadata back, and another mirror gets the same generation.
	r.cfg.Queue = &pb.Queue{}
	r.failOver()
	r.expect(peek, "0/0#1 0/1#1 0/2#1")
	r.replace(nil)
	r.follow(nil, 1)
	r.expect(peek, "0/0#1 0/1#1 0/2#1")
}

func TestWaitForThePromotionIsNoLossAndNoNeglect(t *testing.T) {
	r := newRig(t, DefaultLimits, 5)
	r.replace(startingAt(1))
	r.SetWatermark(&pb.Mark{Epoch: 1, LogStart: 3, HighWatermark: 5})
	r.SetWatermark(&pb.Mark{Shard: 1, Epoch: 1})
	r.pass(time.Hour)
	snapshot, err := r.Snapshot()
	if b := snapshot.Backlog(); err != nil || !b.Standby || b.Total.Visible != 2 || b.Total.Incomplete {
		t.Errorf("got %v, %v", b, err)
	}
	r.follow(startingAt(1), r.unixMs)
	if losses, activity := r.Account(r.unixMs); losses != nil || activity.CalledMs != r.unixMs {
		t.Errorf("got %v and %v at %d", losses, activity, r.unixMs)
	}
	r.expect(peek, "0/3#1 0/4#1")
}
