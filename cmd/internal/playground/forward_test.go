package playground

import (
	"context"
	"net"
	"sync"
	"testing"

	"google.golang.org/grpc"

	"shardstream/admin/health"
	pb "shardstream/proto/shardstream/v1"
)

type servingBroker struct{ pb.UnimplementedClusterServer }

func (servingBroker) WatchMetadata(_ *pb.WatchMetadataRequest, out grpc.ServerStreamingServer[pb.MetadataEvent]) error {
	return out.Send(&pb.MetadataEvent{Index: 7, Reset_: true})
}

func TestForwardSkipsKilledAndStartingBrokers(t *testing.T) {
	var running sync.WaitGroup
	defer running.Wait()
	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	killed, starting, serving, front := listen(), listen(), listen(), listen()
	killed.Close()
	for l, service := range map[net.Listener]pb.ClusterServer{starting: pb.UnimplementedClusterServer{}, serving: servingBroker{}} {
		server := grpc.NewServer()
		pb.RegisterClusterServer(server, service)
		running.Go(func() { _ = server.Serve(l) }) // ends with Stop
		defer server.Stop()
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	running.Go(func() {
		forward(ctx, front, nil, []string{killed.Addr().String(), starting.Addr().String(), serving.Addr().String()})
	})
	if v, err := health.FetchView(ctx, nil, []string{front.Addr().String()}); err != nil || v.Meta.Index != 7 {
		t.Errorf("got %v, %v", v, err)
	}
}
