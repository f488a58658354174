package rounds

import (
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

// The response to a read can hold records that a recovery has put at the planned offsets.
func TestRecoveryDuringARead(t *testing.T) {
	scenario(t, 1, func(w *world, _ *process) {
		first := func() *pb.Shard { return w.State.Shards(w.ID)[0] }
		w.Do(func() {
			w.readTime = 8 * time.Second
			w.put(first(), true)
		})
		w.after(5*time.Second, func() {
			w.Recover(first(), 0)
			w.put(first(), true)
		})
		w.after(time.Minute, func() { w.checkDelivered("lake") })
	})
}
