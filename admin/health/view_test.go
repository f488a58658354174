package health_test

import (
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"shardstream/admin/health"
	"shardstream/internal/rpc"
	"shardstream/stream"
)

func TestLookAdvisesOnBrokersThatNeverStart(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
		return rpc.ToStatus(stream.WithReason(stream.Unavailable, stream.BrokerStarting))
	}))
	go func() { _ = server.Serve(l) }() // ends with Stop
	defer server.Stop()
	if _, err := health.FetchView(t.Context(), nil, []string{l.Addr().String()}); err == nil || !strings.Contains(err.Error(), "After a restore") {
		t.Error(err)
	}
}
