package pump

import (
	"testing"
	"time"

	"shardstream/gateway/delivery/assign"
	pb "shardstream/proto/shardstream/v1"
)

func TestUnfinishedPartAfterFilteredPartsKeepsItsRetries(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) {
		s.Unpacks, s.TumblingWindowS, s.MaxRetries, s.Filters = true, 600, 5, []string{`{"data":["good","bad"]}`}
	}, []string{"good"}, func(w *world) {
		w.handler = counts
		p := w.run(time.Second, func() { w.putAggregate("other", "bad") })
		w.after(time.Second, p.cancel)
		w.run(11*time.Minute, func() {
			w.expectSums(1)
			w.expectTotals(&pb.MappingTotals{Handled: 1, Discarded: 1})
		})
	})
}

func TestFinishedShardDoesNotKeepTheProblemOfAWait(t *testing.T) {
	scenario(t, defaults, []string{"slow"}, func(w *world) {
		f := newFleet(w)
		f.slots = 1
		f.Split(f.shardOf(8))
		g := f.join()
		f.after(time.Second, func() { f.join(); g.cancel() })
		f.after(time.Minute, func() { f.enable(false) })
		f.after(slowTimeout, func() { f.enable(true) })
		f.after(time.Minute, func() {
			if s := f.summary(); s.FailingShards != 0 || s.Totals.Handled != 1 {
				t.Errorf("got %v", s)
			}
		})
	})
}

func TestLowerTimeoutEndsTheWaitForGood(t *testing.T) {
	scenario(t, defaults, []string{"slow"}, func(w *world) {
		f := newFleet(w)
		f.after(time.Second, f.join().cancel)
		var g *member
		f.after(time.Minute+assign.Grace, func() { f.timeout = time.Minute; g = f.join() })
		f.after(2*time.Second, func() { f.expectCalls("slow|slow") })
		f.after(assign.HeartbeatEvery, g.cancel)
		f.after(time.Second, func() { f.timeout = slowTimeout; f.join(); f.put(0, "next") })
		f.after(2*time.Second, func() { f.expectCalls("slow|slow|next") })
	})
}
