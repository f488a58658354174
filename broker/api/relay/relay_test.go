package relay

import (
	"context"
	"net"
	"testing"

	"google.golang.org/grpc"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

type tunnelTo struct {
	grpc.BidiStreamingServer[pb.Payload, pb.Payload]
	address string
}

func (t tunnelTo) Recv() (*pb.Payload, error) { return &pb.Payload{Data: []byte(t.address)}, nil }

func (tunnelTo) Context() context.Context { return context.Background() }

func TestTunnelsLeadOnlyToBrokers(t *testing.T) {
	brokers := []*pb.Broker{{GrpcAddress: "a:7070", RaftAddress: "a:7071"}, {GrpcAddress: "gone:7070", State: pb.BrokerState_BROKER_STATE_GONE}}
	for address, want := range map[string]bool{"a:7070": true, "a:7071": false, "gone:7070": false, "other:7070": false} {
		dialed := false
		s := Service{Brokers: func() []*pb.Broker { return brokers }, Dial: func(context.Context, string) (net.Conn, error) {
			dialed = true
			return nil, net.ErrClosed
		}}
		if err := s.Tunnel(tunnelTo{address: address}); dialed != want || (stream.KindOf(err) == stream.Invalid) == want {
			t.Errorf("%s: dialed: %t, error: %v", address, dialed, err)
		}
	}
}
