package copier

import (
	"testing"
	"time"
)

// UpdateShardCount leaves a chain of shards, each of which the mirror can create only after it has copied the previous one.
func TestMirrorFollowsAChainOfReshardsQuickly(t *testing.T) {
	const generations = 40
	atAWS(t, 1, func(w *world, r *remote) {
		r.dense, r.stride = true, 0 // like Shardstream
		w.createMirror(0, 1000)
		w.settle()
		last := r.shards[0]
		w.Do(func() {
			for range generations / 2 {
				last = r.add(last.keys(), r.splitAll()...)
			}
			r.write(last, 1, 10, 0, 0)
		})
		const step = 20 * time.Millisecond // the controller is quicker than in w.run
		for range generations * refreshPause / 2 / step {
			w.after(step, w.control)
		}
		if !w.run(1, func() bool { return w.lastOf(last.Number) == last.records[0] }) {
			t.Fatalf("the mirror needs more than half a second for each of %d reshards", generations)
		}
		w.settle()
	})
}
