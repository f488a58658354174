package console

import (
	"testing"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func TestPassingShardsAreNotOffline(t *testing.T) {
	const closed = pb.ShardState_SHARD_STATE_CLOSED
	got := mapShards(&metadata.Stream{Shards: []*pb.Shard{{State: closed, Replicas: []*pb.Replica{{Id: 1}}}, {Number: 1, State: closed}}}, false)
	if !got[0].Offline || got[1].Offline {
		t.Errorf("got %+v", got)
	}
}
