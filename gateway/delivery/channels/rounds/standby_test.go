package rounds

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

// copyRecords puts valid records into a shard.
func (w *world) copyRecords(shard uint32, records int) {
	for range records {
		w.put(w.State.Shard(w.ID, shard), true)
	}
}

func (w *world) expectStored(want map[string]int) {
	w.T.Helper()
	if got, c := w.stored("lake"), w.channel("lake"); !maps.Equal(got, want) || c.Reason != "" || c.Totals.GetExpired() > 0 {
		w.T.Errorf("the bucket has %v, want %v: %v", got, want, c)
	}
}

func TestStandbyBeginsAtItsCursorsAtThePromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.create("lake", 1)
		w.BecomeMirror()
		w.copyRecords(0, 3)
		w.copyRecords(1, 2)
		w.Expire(1, 1)
		w.Logs[0].Records[0].Lose() // the counterpart has delivered it, which checkCursors does not know
		defer w.start().stop()
		w.after(time.Minute, func() {
			w.expectStatus("lake", pb.ChannelStatus_CHANNEL_STATUS_ACTIVE)
			w.MoveStandby("lake", map[uint32]uint64{0: 1})
			w.SplitMirror()
			w.copyRecords(2, 1)
		})
		w.after(time.Minute, func() {
			w.expectStored(nil)
			if len(w.marks) > 0 || w.commands != 1 { // the end of CREATING
				t.Errorf("a standby has left the marks %v, and proposed %d commands", w.marks, w.commands)
			}
			w.PromoteMirror()
		})
		w.after(3*time.Second, func() { w.expectStored(map[string]int{"1": 1, "2": 1, "4": 1, "5": 1}) })
	})
}

func TestNewGenerationKeepsTheEarlierObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.create("lake", 1)
		w.copyRecords(0, 1)
		defer w.start().stop()
		w.after(10*time.Second, func() {
			w.BecomeMirror()
			w.copyRecords(0, 1) // with the same shard, offset and minute
		})
		w.after(10*time.Second, func() {
			w.expectStored(map[string]int{"0": 1})
			w.PromoteMirror()
		})
		w.after(3*time.Second, func() { w.expectStored(map[string]int{"0": 1, "1": 1}) })
	})
}
