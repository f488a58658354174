package metadata

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"

	pb "shardstream/proto/shardstream/v1"
)

// TestSuccessorState_I24 refounds random states, by a restore or by a recovery. It then does what brokers
// and operators would do. No shard that may have had records must take records again.
func TestSuccessorState_I24(tb *testing.T) {
	rapid.Check(tb, func(t *rapid.T) {
		nodes := []string{"a", "b", "c", "d"}
		w := newCluster(tb, nodes...)
		w.active("s", 1, "a", "b", "c")
		w.activeChannel(w.active("t", 2, "b", "c"))
		w.must(w.placed(count(w.active("u", 2, "d"), 3), "a", "d"))
		for range rapid.IntRange(0, 40).Draw(t, "steps") {
			w.index++
			w.s, _ = w.s.Apply(w.index, drawCommand(t, w.s))
		}
		old, oldBytes := w.s, encode(t, w.s)
		if !bytes.Equal(encode(t, new(View).Apply(Diff(nil, old)).State()), oldBytes) {
			t.Fatal("the view's state differs")
		}
		w.now = old.now() + 5000
		r := SuccessorConfig{ClusterID: "next", NowMs: w.now, FeatureLevel: MinLevel, Founder: "a"}
		if rapid.Bool().Draw(t, "restore") {
			r.Nodes, r.Restored = nodes[:2], func(sh *pb.Shard) (string, uint64) { return nodes[sh.Number%2], 1 }
		}
		w.s = decode(t, encode(t, old.NewSuccessorState(r)))
		w.index = w.s.Index()
		if !bytes.Equal(encode(t, old), oldBytes) {
			t.Fatal("Refound changed the previous state")
		}
		if OriginID(w.s.Cluster()) != old.Cluster().GetId() {
			t.Fatalf("the origin is %s", OriginID(w.s.Cluster()))
		}
		for _, b := range w.s.Brokers() {
			c := register(b.NodeId, "new disk")
			c.GetRegisterBroker().Broker.FeatureLevel = MinLevel
			w.must(c)
		}
		for _, s := range w.s.Streams() {
			w.createdAll(s.Id)
			for _, sh := range w.s.Shards(s.Id) {
				if AwaitsCopy(sh) != (r.Restored == nil && IsFormed(sh) && sh.State != pb.ShardState_SHARD_STATE_CREATING) {
					t.Fatalf("wrongly offline or online: %v", sh)
				}
				if AwaitsCopy(sh) {
					w.must(recovery(sh, "a", ReplicaOn(sh, "a").Id, w.s.Broker("a").Incarnation))
				}
			}
			if s.Reshard != nil {
				w.sealAll(s.Id)
			} else if s.Status == pb.StreamStatus_STREAM_STATUS_CREATING {
				w.must(activate(s.Id))
			}
			if w.s.Stream(s.Id).Status != pb.StreamStatus_STREAM_STATUS_ACTIVE {
				t.Fatalf("the stream is not active: %v", w.s.Stream(s.Id))
			}
			for _, sh := range w.s.Shards(s.Id) {
				before := old.Shard(s.Id, sh.Number)
				if sh.State == pb.ShardState_SHARD_STATE_OPEN && !IsLedger(s) && (CreatedSecond(sh) <= old.now()/1000 || len(w.s.Brokers()) > 1 && sh.MinInSync < 2) {
					t.Fatalf("this shard takes records: %v", sh)
				}
				if !finished(sh) && (sh.Leader == 0 || sh.Epoch <= before.GetEpoch() || slices.ContainsFunc(sh.Replicas, func(r *pb.Replica) bool { return ReplicaByID(before, r.Id) != nil })) {
					t.Fatalf("%v after %v", sh, before)
				}
			}
		}
		checkState(t, w.s)
	})
}
