package shards

import (
	"fmt"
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

// queuedTails is a tailStream whose link is full, until expect sends its messages.
type queuedTails struct {
	*tailStream
	t      *testing.T
	budget *membudget.Budget
}

func newQueuedTails(t *testing.T) queuedTails {
	return queuedTails{&tailStream{ready: newTailQueue()}, t, membudget.New(1 << 30)}
}

func (x queuedTails) add(reader uint64, shard stream.ShardID, batch string, bytes int) {
	e := readyEvent{reader: reader, shard: shard, event: &pb.TailEvent{Batches: [][]byte{[]byte(batch)}}, bytes: bytes}
	e.hold.TrySet(x.budget.Share, int64(bytes))
	x.ready.add(x.t.Context(), e)
}

// expect checks the readers of each delivery of each message, and that the messages release all memory.
func (x queuedTails) expect(want ...string) {
	x.t.Helper()
	var sent sentMessages
	for len(x.ready.wake) > 0 {
		<-x.ready.wake
		must(x.t, x.send(&sent))
	}
	var got []string
	for _, message := range sent.all {
		var readers [][]uint64
		for _, d := range message.Message.(*pb.TailsResponse).Deliveries {
			readers = append(readers, d.Readers)
		}
		got = append(got, fmt.Sprint(readers))
		if x.budget.InUse() == 0 {
			x.t.Errorf("the message for %v holds no memory", readers)
		}
		message.Release()
	}
	if !slices.Equal(got, want) {
		x.t.Errorf("the messages have the readers %q, want %q", got, want)
	}
	if x.budget.InUse() != 0 {
		x.t.Errorf("%d bytes are still reserved", x.budget.InUse())
	}
}

func TestEqualEventsShareADelivery(t *testing.T) {
	x, shard := newQueuedTails(t), stream.ShardID{}
	x.add(1, shard, "a", 1)
	x.add(2, stream.ShardID{Number: 1}, "a", 1)
	x.add(3, shard, "a", 1)
	x.add(4, shard, "b", 10<<20)
	x.add(5, shard, "b", 10<<20)
	x.expect("[[1 3] [2]]", "[[4 5]]")
	x.add(6, shard, "b", 10<<20)
	x.expect("[[6]]")
}

func TestStreamsTakeTurnsOnAFullLink(t *testing.T) {
	x := newQueuedTails(t)
	for i := range uint32(3) {
		x.add(uint64(i), stream.ShardID{Stream: 1, Number: i}, "busy", maxResponseBytes)
	}
	x.add(8, stream.ShardID{Stream: 2}, "quiet", 100)
	x.add(9, stream.ShardID{Stream: 2, Number: 1}, "quiet", 100)
	x.expect("[[0]]", "[[8] [9]]", "[[1]]", "[[2]]")
}

func TestClosedReadersGetNoEvents(t *testing.T) {
	x, shared, single := newQueuedTails(t), stream.ShardID{Stream: 1}, stream.ShardID{Stream: 2}
	x.add(1, shared, "a", 1)
	x.add(2, shared, "a", 1)
	x.add(3, single, "a", 1)
	x.apply(t.Context(), &pb.TailsRequest{Closed: []uint64{1, 3}})
	x.add(4, single, "a", 1)
	x.expect("[[2] [4]]")
}
