package controller

import (
	"testing"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func TestExpiredShardsAreForgotten(t *testing.T) {
	w, id := settledStream(t, 2, "a")
	w.nowMs += 2000
	w.reshard(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_MERGE, AdjacentShard: 1})
	w.settle()
	w.seal(id)
	w.settle()
	w.nowMs = w.state.Shard(id, 0).ClosedMs + (24*time.Hour + metadata.ForgetAfter).Milliseconds()
	w.settle()
	w.checkWaits(time.Millisecond)
	w.nowMs++
	w.settle()
	if shards := w.state.Shards(id); len(shards) != 1 {
		t.Errorf("the stream still has %v", shards)
	}
	w.checkNoCommands("the plans do not end")
}
