package brokers

import (
	"net"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/testkit"
)

func TestProbesFollowTheBrokerThatTakesOverAnAddress(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var called sync.Map
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, call grpc.ServerStream) error {
		for _, node := range metadata.ValueFromIncomingContext(call.Context(), rpc.NodeHeader) {
			called.Store(node, true)
		}
		return nil
	}))
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) })
	defer serving.Wait()
	defer server.Stop()

	address := l.Addr().String()
	p := newPool(t, Config{Seeds: []string{address}, Name: "gateway"})
	for _, node := range []string{"a", "b"} {
		p.learn([]*pb.Broker{{NodeId: node, GrpcAddress: address, State: pb.BrokerState_BROKER_STATE_LIVE}})
		testkit.Eventually(t, "a probe for node "+node, func() bool {
			_, ok := called.Load(node)
			return ok
		})
	}
}
