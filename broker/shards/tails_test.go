package shards

import (
	"slices"
	"testing"

	"google.golang.org/grpc"

	"shardstream/internal/membudget"
	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

type sentMessages struct {
	grpc.ServerStream
	all []rpc.Held
}

func (s *sentMessages) SendMsg(m any) error {
	s.all = append(s.all, m.(rpc.Held))
	return nil
}

func TestEqualEventsShareADelivery(t *testing.T) {
	x, budget := &tailStream{wake: make(chan struct{}, 1)}, membudget.New(1<<30)
	add := func(reader uint64, shard uint32, batch string, bytes int) {
		e := readyEvent{reader: reader, shard: stream.ShardID{Number: shard}, event: &pb.TailEvent{Batches: [][]byte{[]byte(batch)}}, bytes: bytes}
		e.hold.TrySet(budget.Share, int64(bytes))
		x.add(e)
	}
	add(1, 0, "a", 1)
	add(2, 1, "a", 1)
	add(3, 0, "a", 1)
	add(4, 0, "b", maxResponseBytes)
	add(5, 0, "b", 1)
	var sent sentMessages
	for _, want := range [][][]uint64{{{1, 3}, {2}, {4}}, {{5}}} {
		must(t, x.send(&sent))
		var got [][]uint64
		for _, d := range sent.all[len(sent.all)-1].Message.(*pb.TailsResponse).Deliveries {
			got = append(got, d.Readers)
		}
		if !slices.EqualFunc(got, want, slices.Equal) {
			t.Errorf("the deliveries have the readers %v, want %v", got, want)
		}
	}
	sent.all[0].Release()
	if budget.InUse() != 1 {
		t.Errorf("%d bytes are reserved, want only those of the second message", budget.InUse())
	}
}
