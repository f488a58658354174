package metadata

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestUncountedDeadLettersDoNotCancelLaterOnes(t *testing.T) {
	w := newCluster(t, "a")
	c := w.activeTableChannel()
	deliver := func(number, redelivery uint64, r *pb.ChannelRange, totals *pb.ChannelTotals) {
		t.Helper()
		plan, finish := c.plan(number, "gateway", r), c.finish(number, 0)
		plan.GetChangeChannel().GetPlan().Round.Redelivery = redelivery
		finish.GetChangeChannel().GetFinish().Totals = totals
		w.must(plan)
		w.must(finish)
	}
	deliver(1, 0, offsets(0, 0, 20), &pb.ChannelTotals{Records: 19, DeadLetters: 1})
	w.must(c.change(&pb.ChangeChannel{Change: &pb.ChangeChannel_Redeliver{Redeliver: &pb.ChannelRedeliver{}}}))
	deliver(2, c.in(w.s).Redelivery.Id, offsets(0, 0, 20), &pb.ChannelTotals{Records: 11, Retried: 11})
	deliver(3, 0, offsets(0, 20, 23), &pb.ChannelTotals{DeadLetters: 3})
	if got := DeadLetters(c.in(w.s)); got != 3 {
		t.Errorf("the channel counts %d dead letters, want 3", got)
	}
}
