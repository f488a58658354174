package streamrestore

import (
	"slices"
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func batchOf(from, to uint64) stream.Batch {
	b := stream.NewBatch(nil, stream.ShardID{}, [16]byte{}, [16]byte{}, 0)
	for range to - from {
		b = b.AppendRecord(stream.Record{Data: []byte("x")})
	}
	stream.FinishBatch(b, int(to-from))
	b.Stamp(1, stream.Offset(from), 1)
	return b
}

func TestTakeSkipsNoWantedRecord(t *testing.T) {
	u := &unread{&shard{meta: &pb.Shard{}}, []span{{5, 12}, {14, 15}, {20, 30}}}
	taken, err := u.take([]stream.Batch{batchOf(0, 4), batchOf(4, 10), batchOf(10, 16), batchOf(20, 25)})
	var got []span
	for _, e := range taken {
		got = append(got, e.span)
	}
	if want := []span{{5, 10}, {10, 12}, {14, 15}, {20, 25}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("took %v with the error %v, want %v", got, err, want)
	}
	if taken, err := u.take([]stream.Batch{batchOf(26, 30)}); err == nil {
		t.Errorf("took %d excerpts, although the record at offset 25 is missing", len(taken))
	}
}
