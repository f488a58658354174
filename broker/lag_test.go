package broker

import (
	"testing"

	"shardstream/admin/lag"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func TestProgressOfReadersAndSubscriptions(t *testing.T) {
	dir := t.TempDir()
	b := open(t, dir)
	s := streamNamed(t, b, "s", 1)
	first, second := put(t, b, s, 0, "a"), put(t, b, s, 0, "b")
	closeBroker(t, b) // moves the records out of memory
	b = open(t, dir)
	defer closeBroker(t, b)
	awaitServed(t, b, s)
	propose(t, b, &pb.Command{Op: &pb.Command_RegisterConsumer{RegisterConsumer: &pb.RegisterConsumer{StreamId: s.Id, Name: "c"}}})
	startTail(t, b.Data(), s, func(r *pb.TailRequest) {
		r.Subscription = &pb.Subscription{Consumer: "c", ConsumerCreatedS: b.meta.State().Stream(s.Id).Consumers[0].CreatedMs / 1000, Id: make([]byte, 16)}
	}).records(2)
	third := put(t, b, s, 0, "c")

	r, err := b.Data().Progress(t.Context(), &pb.ProgressRequest{Shards: []*pb.ProgressQuery{{Shard: &pb.ShardRef{StreamId: s.Id}, Offsets: []uint64{0, 1, 2, 3}}, {}}})
	must(t, err)
	for o, want := range map[stream.Offset]int64{0: first.ArrivalMs, 1: second.ArrivalMs, 2: third.ArrivalMs, 3: 0} {
		if got := r.Shards[0].Readers[o]; got.ArrivalMs != want || got.Estimated {
			t.Errorf("got %v, want the arrival %d", got, want)
		}
	}
	if r.Shards[1].Problem == "" {
		t.Error("an unknown shard has no problem")
	}
	list, err := b.lagCluster()().Measure(t.Context(), lag.Filter{})
	must(t, err)
	if c := list[0]; c.Lag == nil || c.Lag.Records != 1 || !c.Shards[0].Active {
		t.Errorf("got %+v, want a subscription that is one record behind", c)
	}
}
