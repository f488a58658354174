package admin

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"shardstream/internal/rpc"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/testkit"
)

// slowBroker takes delay for each response. Its watch hangs after some events.
type slowBroker struct {
	pb.UnimplementedClusterServer
	delay         time.Duration
	bytes, events int
}

func (b slowBroker) NodeStatus(ctx context.Context, _ *pb.NodeStatusRequest) (*pb.NodeStatusResponse, error) {
	return &pb.NodeStatusResponse{Version: strings.Repeat("v", b.bytes)}, wait.For(ctx, b.delay)
}

func (b slowBroker) Propose(ctx context.Context, _ *pb.ProposeRequest) (*pb.ProposeResponse, error) {
	return new(pb.ProposeResponse), wait.For(ctx, b.delay)
}

func (b slowBroker) WatchMetadata(_ *pb.WatchMetadataRequest, watch pb.Cluster_WatchMetadataServer) error {
	for range b.events {
		time.Sleep(b.delay)
		if err := watch.Send(new(pb.MetadataEvent)); err != nil {
			return err
		}
	}
	return wait.For(watch.Context(), time.Hour)
}

// slowLink moves 10 kB per second in each direction.
type slowLink struct{ net.Conn }

func (l slowLink) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	time.Sleep(time.Duration(n) * time.Second / 10_000)
	return n, err
}

func (l slowLink) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * time.Second / 10_000)
	return l.Conn.Write(p)
}

// connect serves b with the windows and pings of a real broker.
func (b slowBroker) connect(t *testing.T) pb.ClusterClient {
	listener := bufconn.Listen(4096)
	server := grpc.NewServer(grpc.KeepaliveParams(keepalive.ServerParameters{Time: 10 * time.Second}), grpc.InitialWindowSize(4<<20), grpc.InitialConnWindowSize(16<<20))
	pb.RegisterClusterServer(server, b)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	conn, err := dialWith(func(ctx context.Context, _ string) (net.Conn, error) {
		conn, err := listener.DialContext(ctx)
		return slowLink{conn}, err
	}, nil, rpc.Target{Address: "broker"}, MaxSilence)
	testkit.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	return pb.NewClusterClient(conn)
}

func TestDeadlineOfACall(t *testing.T) {
	for name, c := range map[string]struct {
		broker  slowBroker
		timeout time.Duration
		want    codes.Code
	}{
		"hanging call":               {broker: slowBroker{delay: MaxSilence + time.Second}, want: codes.DeadlineExceeded},
		"busy broker":                {broker: slowBroker{delay: MaxSilence - time.Second}},
		"response that takes 200 s":  {broker: slowBroker{bytes: 2_000_000}},
		"long call with its timeout": {broker: slowBroker{delay: 10 * MaxSilence}, timeout: StorageTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			if c.timeout > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, c.timeout)
				defer cancel()
			}
			if _, err := c.broker.connect(t).NodeStatus(ctx, new(pb.NodeStatusRequest)); status.Code(err) != c.want {
				t.Errorf("%s: got %v, want %v", name, err, c.want)
			}
		})
	}
}

func TestStreamLastsUntilItStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := slowBroker{delay: MaxSilence / 2, events: 20}
		watch, err := b.connect(t).WatchMetadata(t.Context(), new(pb.WatchMetadataRequest))
		testkit.Must(t, err)
		for range b.events {
			_, err := watch.Recv()
			testkit.Must(t, err)
		}
		began := time.Now()
		if _, err := watch.Recv(); status.Code(err) != codes.DeadlineExceeded || time.Since(began) != MaxSilence {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

func TestDeadlineOfARequestThatTakesMinutes(t *testing.T) {
	large := &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_NoteBackup{NoteBackup: &pb.NoteBackup{Location: strings.Repeat("l", 2_000_000)}}}}
	for delay, want := range map[time.Duration]codes.Code{0: codes.OK, time.Hour: codes.DeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			if _, err := (slowBroker{delay: delay}).connect(t).Propose(t.Context(), large); status.Code(err) != want {
				t.Errorf("with a response after %v: got %v, want %v", delay, err, want)
			}
		})
	}
}
