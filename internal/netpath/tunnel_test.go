package netpath

import (
	"context"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"shardstream/test/harness/testkit"
)

// An older broker refuses a tunnel as it refuses an echo, but only the latter proves a path.
func TestOlderBrokerIsNoRelay(t *testing.T) {
	older, listener := grpc.NewServer(), bufconn.Listen(1<<16)
	go older.Serve(listener)
	defer older.Stop()
	open := func(dial func(context.Context, string) (net.Conn, error)) *grpc.ClientConn {
		conn, err := grpc.NewClient("passthrough:///b", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(dial))
		testkit.Must(t, err)
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	direct := func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }
	relayed := open(func(ctx context.Context, address string) (net.Conn, error) {
		return DialThrough(ctx, open(direct), address)
	})
	if times, err := Measure(t.Context(), relayed, 0); err == nil {
		t.Errorf("a path through an older broker has %v", times)
	}
}
