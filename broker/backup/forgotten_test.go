package backup

import (
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/bucket"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// aged is a cluster whose metadata has forgotten the closed shards of stream s.
type aged struct{ Source }

func (a aged) Metadata(ctx context.Context) (*metadata.View, error) {
	v, err := a.Source.Metadata(ctx)
	if err != nil {
		return nil, err
	}
	s := v.StreamByName("s")
	e := &pb.MetadataEvent{Index: v.Index, Streams: []*pb.Stream{proto.CloneOf(s.Stream)}}
	e.Streams[0].ForgottenMs = s.ClosedMs
	for _, sh := range s.Shards {
		if sh.State == pb.ShardState_SHARD_STATE_CLOSED {
			e.Shards = append(e.Shards, &pb.Shard{StreamId: s.Id, Number: sh.Number, Forgotten: true})
		}
	}
	return v.Apply([]*pb.MetadataEvent{e}), nil
}

func TestRestoreReusesNoForgottenNumber_I24(t *testing.T) {
	t.Parallel()
	n, b := start(t, t.TempDir()), bucket.Dir(t.TempDir())
	n.put(first, "a")
	create(t, b, n)
	n = restore(t, b, "", time.Time{}) // shard 0 continues in shard 3
	n.put(stream.ShardID{Stream: 1, Number: 3}, "b")
	create(t, b, n)
	name, _ := create(t, b, aged{n})

	n = restore(t, b, name, time.Time{})
	n.put(stream.ShardID{Stream: 1, Number: 6}, "c")
	n.has("0b|0c")
	var numbers []uint32
	for _, sh := range n.view().StreamByName("s").Shards {
		numbers = append(numbers, sh.Number)
	}
	if fmt.Sprint(numbers) != "[3 4 5 6]" {
		t.Errorf("the restored stream has the shards %v", numbers)
	}
}
