package pump

import (
	"testing"
	"time"

	"shardstream/gateway/delivery/outcall/function"
	pb "shardstream/proto/shardstream/v1"
)

// standBy lets a mirror replace the stream, and gives it records with one key. The source's consumer has handled them.
func (w *world) standBy(data ...string) {
	w.BecomeMirror()
	w.all, w.events, w.cursors = nil, nil, map[uint32]*pb.ChannelCursor{}
	for _, d := range data {
		r := w.put(0, d)
		r.delivered, r.handled = true, true
	}
}

func TestStandbyBeginsAtItsStartsAtThePromotion(t *testing.T) {
	scenario(t, defaults, nil, func(w *world) {
		w.standBy("a", "b", "c")
		w.run(time.Minute, func() {
			w.MoveStandby(mappingID, map[uint32]uint64{0: 1})
			w.SplitMirror()
			w.put(0, "child")
		})
		w.after(time.Minute, func() { w.MoveStandby(mappingID, map[uint32]uint64{0: 2}) })
		w.after(time.Minute, func() {
			w.expectCalls("")
			if stored := w.storedCheckpoints(); len(stored) > 0 {
				t.Errorf("a standby has the checkpoints %v", stored)
			}
			w.PromoteMirror()
		})
		w.after(3*time.Second, func() { w.expectCalls("c|child") })
	})
}

func TestReplacedStreamsCheckpointsDoNotCount(t *testing.T) {
	scenario(t, defaults, nil, func(w *world) {
		w.standBy("1", "2", "3")
		w.PromoteMirror()
		w.run(10*time.Second, func() {
			w.expectCalls("1 2 3")
			w.standBy("a", "b", "c", "d") // the shard has the same number and time of creation
		})
		w.after(time.Minute, func() {
			w.expectCalls("")
			w.PromoteMirror()
		})
		w.after(3*time.Second, func() {
			w.expectCalls("a b c d")
			w.expectTotals(&pb.MappingTotals{Handled: 4})
		})
	})
}

func TestWaitForThePromotionLosesNoRecord(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) { s.MaxAgeS = 60 }, nil, func(w *world) {
		w.standBy("expired", "b", "c")
		w.Expire(0, 1)
		w.run(time.Hour, w.PromoteMirror)
		w.after(3*time.Second, func() {
			w.expectCalls("b c")
			w.expectTotals(&pb.MappingTotals{Handled: 2})
			w.handler = func(event) function.Result { return raises }
			w.put(0, "fails")
		})
		w.after(3*time.Minute, func() { w.expectFailure(`"condition":"RecordAgeExceeded"`) })
	})
}
