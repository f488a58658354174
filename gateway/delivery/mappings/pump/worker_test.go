package pump

import (
	"runtime"
	"testing"
	"time"
	"weak"

	pb "shardstream/proto/shardstream/v1"
)

func TestWorkerDropsForgottenShards(t *testing.T) {
	scenario(t, defaults, []string{"before"}, func(w *world) {
		w.run(time.Second, func() {})
		for range 2 {
			w.after(time.Second, func() { w.Split(w.shardOf(0)) })
		}
		// Only the view and the worker get the metadata of the expired shard.
		var known weak.Pointer[pb.Shard]
		number := w.shardOf(0).Parents[0]
		expire := func(forgotten bool) {
			sh := &pb.Shard{StreamId: w.ID, Number: number, State: pb.ShardState_SHARD_STATE_EXPIRED, Forgotten: forgotten}
			w.View = w.View.Apply([]*pb.MetadataEvent{{Index: w.View.Index, Shards: []*pb.Shard{sh}}})
			w.Wake()
		}
		w.after(time.Second, func() { expire(false); known = weak.Make(w.View.Stream(w.ID).Shard(number)) })
		w.after(time.Second, func() { expire(true); w.put(0, "after") })
		w.after(2*maxIdle, func() {
			w.expectCalls("before|after")
			if runtime.GC(); known.Value() != nil {
				t.Error("the forgotten shard is still in memory")
			}
		})
	})
}
