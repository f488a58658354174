package tails

import (
	"context"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	"shardstream/gateway/cluster/leaders"
	"shardstream/internal/membudget"
	"shardstream/internal/rpc"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A scriptedBroker responds to each credit with its next delivery. When it has none left, its stream breaks.
type scriptedBroker struct {
	pb.DataClient
	deliveries []*pb.TailDelivery
}

func (b scriptedBroker) Tails(ctx context.Context, _ ...grpc.CallOption) (tailsCall, error) {
	return rpc.Pipe(ctx, b.serve), nil
}

func (b scriptedBroker) serve(call grpc.BidiStreamingServer[pb.TailsRequest, pb.TailsResponse]) error {
	response := new(pb.TailsResponse)
	for i := 0; ; i++ {
		if err := call.Send(response); err != nil {
			return err
		}
		request, err := call.Recv()
		if err != nil {
			return err
		}
		if i == len(b.deliveries) {
			return stream.Errorf(stream.Unavailable, "test", "the stream breaks")
		}
		b.deliveries[i].Readers = []uint64{request.Credits[0].Reader}
		response = &pb.TailsResponse{Deliveries: b.deliveries[i : i+1]}
	}
}

// scriptedCursor returns a cursor on a running link.
func scriptedCursor(t *testing.T, deliveries ...*pb.TailDelivery) *cursor {
	client := NewClient(new(leaders.Client), membudget.New(1<<20), testInterval)
	l := newLink(client, new(pb.Broker), scriptedBroker{deliveries: deliveries}, liveLane)
	client.links[linkKey{}] = l
	client.running.Go(l.run)
	t.Cleanup(client.Close)
	u := &cursor{link: l, request: new(pb.TailRequest), events: make(chan *pb.TailEvent, 1)}
	u.ctx, u.cancel = context.WithCancelCause(t.Context())
	l.add(u)
	return u
}

func TestPacedCreditsGetEventsUntilTheStreamBreaks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := scriptedCursor(t, &pb.TailDelivery{Event: &pb.TailEvent{HighWatermark: 7}})
		u.grant(credit{paced: true})
		if e, err := u.receive(nil); e.GetHighWatermark() != 7 {
			t.Fatalf("got %v, %v", e, err)
		}
		u.grant(credit{paced: true})
		if _, err := u.receive(nil); rpc.KindOf(err) != stream.Unavailable {
			t.Errorf("a broken stream gives %v", err)
		}
	})
}

func TestLinksEndWithTheirBrokers(t *testing.T) {
	client := NewClient(nil, nil, testInterval)
	for _, node := range []string{"forgotten", "removed", "restarted", "running"} {
		client.links[linkKey{node: node}] = newLink(client, &pb.Broker{NodeId: node, Incarnation: 1}, nil, liveLane)
	}
	client.endOutdatedLocked(&metadata.View{Brokers: []*pb.Broker{
		{NodeId: "removed", Incarnation: 1, State: pb.BrokerState_BROKER_STATE_GONE},
		{NodeId: "restarted", Incarnation: 2},
		{NodeId: "running", Incarnation: 1},
	}})
	for key, l := range client.links {
		if isOpen := l.ctx.Err() == nil; isOpen != (key.node == "running") {
			t.Errorf("the link to the %s broker is open: %v", key.node, isOpen)
		}
	}
}

// A reader that has asked for an event in advance still fetches the previous event's referral with the cursor's context.
func TestLeadersErrorDoesNotCancelThePreviousEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := scriptedCursor(t, &pb.TailDelivery{Error: pb.ErrorKind(stream.Corrupt)})
		u.grant(credit{})
		synctest.Wait()
		if err := context.Cause(u.ctx); err != nil {
			t.Errorf("the cursor's context has ended: %v", err)
		}
		if _, err := u.receive(nil); rpc.KindOf(err) != stream.Corrupt {
			t.Errorf("got %v, want the leader's error", err)
		}
	})
}
