package metadata

import (
	"fmt"
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

// TestOfflineShardsAfterARestore follows a stream from its restore until shard 0 has passed its hash
// keys through the shards 1 and 2 to shard 3.
func TestOfflineShardsAfterARestore(t *testing.T) {
	w := newCluster(t, "a")
	id := w.active("s", 1, "a")
	w.s = w.s.NewSuccessorState(SuccessorConfig{
		ClusterID: "next", NowMs: w.now, FeatureLevel: MinLevel, Founder: "a", Nodes: []string{"a"},
		Restored: func(*pb.Shard) (string, uint64) { return "a", 7 },
	})
	expect := func(want string) {
		t.Helper()
		var offline, empty []uint32
		for _, sh := range w.s.Shards(id) {
			if IsOffline(sh) {
				offline = append(offline, sh.Number)
			}
			if IsClosedEmpty(sh) {
				empty = append(empty, sh.Number)
			}
		}
		if got := fmt.Sprint("offline ", offline, ", empty ", empty); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	expect("offline [0], empty []")
	w.index = w.s.Index()
	w.must(w.atLevel("a", MinLevel))
	w.createdAll(id)
	w.must(seals("a", w.s.Broker("a").Incarnation, sealOf(w.s.Shard(id, 0), 7)))
	expect("offline [], empty [1 2]")
	if r, restored := LastRecovery(w.s.Shard(id, 0)); !restored || r.Start != 7 {
		t.Errorf("the restored shard's last recovery is %v, restored: %v", r, restored)
	}
	if _, restored := LastRecovery(w.s.Shard(id, 3)); restored {
		t.Error("the new shard counts as restored")
	}
}
