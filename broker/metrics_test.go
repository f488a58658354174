package broker

import (
	"testing"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func TestMetricCountsClosedShardsThatAreOffline(t *testing.T) {
	const closed = pb.ShardState_SHARD_STATE_CLOSED
	replicas := []*pb.Replica{{Id: 1}}
	view := new(metadata.View).Apply([]*pb.MetadataEvent{{
		Cluster: &pb.ClusterInfo{},
		Streams: []*pb.Stream{{Id: 1, Name: "orders"}, {Id: 2, Name: "gone", Status: pb.StreamStatus_STREAM_STATUS_DELETING}},
		Shards: []*pb.Shard{
			{StreamId: 1, State: closed, Replicas: replicas},
			{StreamId: 1, Number: 1, State: closed, Replicas: replicas},
			{StreamId: 1, Number: 2, State: closed}, // passing
			{StreamId: 2, State: pb.ShardState_SHARD_STATE_OPEN, Replicas: replicas},
		},
	}})
	if got := countShards(view.State()).leaderless; got != 2 {
		t.Errorf("%d shards are offline, want 2", got)
	}
}
