package leaders

import (
	"strings"
	"testing"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func TestCausesNameNothingPrivate(t *testing.T) {
	replicas := []*pb.Replica{
		{Id: 1, NodeId: "private", State: pb.ReplicaState_REPLICA_STATE_CREATED},
		{Id: 2, NodeId: "private", State: pb.ReplicaState_REPLICA_STATE_CREATED},
		{Id: 3, NodeId: "private", State: pb.ReplicaState_REPLICA_STATE_SUSPECT},
	}
	offline := func(spare uint32, inSync ...uint64) string {
		return WhyOffline(&pb.Shard{Replicas: replicas, InSync: inSync, Spare: spare})
	}
	for want, got := range map[string]string{
		"are down":                   offline(0, 1, 3),
		"Each of its in-sync copies": offline(0, 3),
		"all but one":                offline(1, 1, 3),
		"fewer are up":               offline(1, 1, 2, 3),
		"recovery":                   offline(0),
		"archive has lost":           CauseOf(stream.WithReason(stream.Errorf(stream.Unavailable, "broker", "chunks/private"), stream.ChunkLost)),
		"corrupt":                    CauseOf(stream.Errorf(stream.Corrupt, "broker", "shards/private")),
	} {
		if !strings.Contains(got, want) || strings.Contains(got, "private") {
			t.Errorf("got %q, want %q and no names", got, want)
		}
	}
}

func TestNewShardIsNotOffline(t *testing.T) {
	for state, want := range map[pb.ShardState]struct {
		kind  stream.Kind
		cause string
	}{
		pb.ShardState_SHARD_STATE_CREATING: {stream.Unavailable, "still creating"},
		pb.ShardState_SHARD_STATE_OPEN:     {stream.Offline, "recovery"},
	} {
		m := new(metadata.View).Apply([]*pb.MetadataEvent{{
			Streams: []*pb.Stream{{Id: 1, Name: "s"}},
			Shards:  []*pb.Shard{{StreamId: 1, State: state, Replicas: []*pb.Replica{{Id: 1}}}},
		}})
		_, _, _, err := LeaderOf(m, stream.ShardID{Stream: 1})
		if stream.KindOf(err) != want.kind || !strings.Contains(CauseOf(err), want.cause) {
			t.Errorf("%v: got %v, want %+v", state, err, want)
		}
	}
}

func TestLocateResultKeepsALostChunk(t *testing.T) {
	response := &pb.LocateResponse{Error: pb.ErrorKind_ERROR_KIND_UNAVAILABLE, Detail: "any text", Reason: uint32(stream.ChunkLost)}
	if _, _, err := LocateResult(response, nil); !isLostChunk(err) {
		t.Errorf("got %v, want the error of a lost chunk", err)
	}
}
