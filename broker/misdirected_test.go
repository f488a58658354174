package broker

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	grpcmetadata "google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"shardstream/admin"
	"shardstream/broker/membership/link"
	"shardstream/gateway/cluster/brokers"
	"shardstream/internal/mtls"
	"shardstream/internal/rpc"
	"shardstream/internal/tcp"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/certs"
	"shardstream/test/harness/testkit"
)

// movingName is an address that acts like a DNS name: a change of its broker affects only new connections.
type movingName struct {
	address string
	broker  atomic.Pointer[Broker]
}

func newMovingName(t *testing.T, first *Broker) *movingName {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	name := &movingName{address: l.Addr().String()}
	name.broker.Store(first)
	forward := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", name.broker.Load().cfg.GRPCListener.Addr().String())
			if err != nil {
				t.Error(err, near.Close())
				return
			}
			running.Go(func() { forward(near, far) })
			running.Go(func() { forward(far, near) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		running.Wait()
	})
	return name
}

func TestCallersLeaveTheWrongBroker(t *testing.T) {
	t.Run("plain", func(t *testing.T) { testCallersLeaveTheWrongBroker(t, nil) })
	t.Run("TLS", func(t *testing.T) {
		testCallersLeaveTheWrongBroker(t, certs.New(t).Identity(mtls.Broker, mtls.Require))
	})
}

func testCallersLeaveTheWrongBroker(t *testing.T, tls *mtls.Identity) {
	start := func(node stream.NodeID) *Broker {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		b := open(t, t.TempDir(), func(c *Config) { c.NodeID, c.TLS, c.GRPCListener = node, tls, l })
		t.Cleanup(func() { closeBroker(t, b) })
		return b
	}
	const node = "zürich-1"
	right, wrong, namesake := start(node), start("wrong"), start(node)
	name, foreignName := newMovingName(t, wrong), newMovingName(t, namesake)
	ctx := t.Context()

	closeLater := func(conn *grpc.ClientConn, err error) *grpc.ClientConn {
		must(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	conns := link.NewConns(tls.Dialer(tcp.Dial))
	defer conns.Close()
	probe := closeLater(conns.Open(node, name.address))
	watcher := closeLater(conns.Open(node, name.address))
	foreign := closeLater(conns.Open(node, foreignName.address))
	command := closeLater(admin.DialTarget(tls, rpc.Target{Node: node, Address: name.address}, time.Minute))
	pool, err := brokers.New(brokers.Config{Seeds: []string{name.address}, TLS: tls})
	must(t, err)
	defer pool.Close()

	readIndex := func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := pb.NewClusterClient(conn).ReadIndex(ctx, &pb.ReadIndexRequest{})
		return err
	}
	callers := map[string]func() error{
		"a command": func() error { return readIndex(ctx, command) },
		"a caller at another cluster": func() error {
			return readIndex(grpcmetadata.AppendToOutgoingContext(ctx, rpc.ClusterHeader, right.identity.ClusterID), foreign)
		},
		"a broker": func() error {
			conn, err := conns.To(ctx, node, name.address)
			if err != nil {
				return err
			}
			return readIndex(ctx, conn)
		},
		"a gateway": func() error {
			data, err := pool.Data(node, name.address)
			must(t, err)
			_, err = data.Append(ctx, &pb.AppendRequest{})
			return err
		},
		"a probe": func() error {
			_, err := healthpb.NewHealthClient(probe).Check(ctx, &healthpb.HealthCheckRequest{})
			if status.Code(err) == codes.Unimplemented { // the broker has admitted the call
				return nil
			}
			return err
		},
		"a stream": func() error {
			watch, err := pb.NewClusterClient(watcher).WatchMetadata(ctx, gatewayWatch())
			if err == nil {
				_, err = watch.Recv()
			}
			return err
		},
	}
	for who, call := range callers {
		testkit.Eventually(t, who+" learns that its call had no effect", func() bool {
			err := call()
			if err == nil {
				t.Errorf("the wrong broker has served %s", who)
			}
			return err == nil || rpc.ExplicitKind(err) == stream.Unavailable
		})
	}
	older := closeLater(conns.Open(rpc.AnyNode, name.address))
	must(t, readIndex(ctx, older))

	name.broker.Store(right)
	foreignName.broker.Store(right)
	for who, call := range callers {
		testkit.Eventually(t, who+" reaches the right broker", func() bool { return call() == nil })
	}
}
