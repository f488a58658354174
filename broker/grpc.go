package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	grpcmetadata "google.golang.org/grpc/metadata"

	"shardstream/broker/api/access"
	"shardstream/broker/replication/shards"
	"shardstream/internal/membudget"
	"shardstream/internal/rpc"
	"shardstream/internal/tcp"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// callWorkers is the number of goroutines that serve calls with a stack that has already grown. A new goroutine spends more time on
// growing its stack than on an empty poll. Streams occupy workers too, and a call that finds none gets a new goroutine.
const callWorkers = 64

// serveGRPC starts the node's gRPC server. Each call must be meant for this node, come from an
// authorized caller, and arrive after the start, unless it is in servedWhileStarting.
func (b *Broker) serveGRPC(l net.Listener) {
	guard := access.Guard{TLS: b.cfg.TLS, Token: b.cfg.OperatorToken, Logger: b.logger}
	guard.IsRestoring = func(id uint64) bool { return wait.IsClosed(b.ready) && metadata.IsRestoring(b.meta.State().Stream(id)) }
	node := &nodeCheck{self: string(b.identity.NodeID), logger: b.logger}
	b.grpc = grpc.NewServer(rpc.ServerOptions(
		grpc.Creds(guard.Credentials()),
		grpc.InTapHandle(node.admit),
		grpc.MaxRecvMsgSize(rpc.MaxMessage), grpc.MaxSendMsgSize(rpc.MaxMessage),
		grpc.InitialWindowSize(4<<20), grpc.InitialConnWindowSize(16<<20),
		// If a peer's machine is gone, nothing else closes its connections.
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		// Even Stop waits for a connection that has sent nothing yet, by default for 2 minutes.
		grpc.ConnectionTimeout(5*time.Second),
		grpc.NumStreamWorkers(callWorkers),
		grpc.UnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			if err := guard.Authorize(ctx, info.FullMethod, req); err != nil {
				return nil, err
			}
			if !servedWhileStarting[info.FullMethod] {
				if err := b.admit(ctx); err != nil {
					return nil, rpc.ToStatus(err)
				}
			}
			switch req.(type) {
			case *pb.ReadRequest, *pb.Referral, *pb.ReadReferralsRequest:
				return b.serveRead(ctx, info.FullMethod, req)
			}
			return b.serveCall(ctx, info.FullMethod, req, handler)
		}),
		grpc.StreamInterceptor(func(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			if err := guard.Authorize(ss.Context(), info.FullMethod, nil); err != nil {
				return err
			}
			if err := b.admit(ss.Context()); err != nil {
				return rpc.ToStatus(err)
			}
			if info.FullMethod == pb.Data_Tails_FullMethodName { // small events cannot overtake the bytes in a send buffer
				tcp.LimitUnsent(access.Socket(ss.Context()))
			}
			return rpc.ToStatus(handler(srv, ss))
		}),
	)...)
	pb.RegisterDataServer(b.grpc, access.WithholdingData{Data: b.data})
	pb.RegisterAppendsServer(b.grpc, shards.Appends{Data: b.data})
	pb.RegisterClusterServer(b.grpc, b.cluster)
	pb.RegisterSalvageServer(b.grpc, shards.Salvage{Host: func() *shards.Host { return b.host }})
	pb.RegisterSupportServer(b.grpc, supportService{source: b.cfg.Support})
	b.controller.Register(b.grpc)
	pb.RegisterReplicationServer(b.grpc, b.push)
	pb.RegisterProbesServer(b.grpc, &b.probes)
	pb.RegisterRelayServer(b.grpc, &b.cluster.relay)
	pb.RegisterClusterRecoveryServer(b.grpc, b.recovery)
	b.running.Go(func() {
		if err := b.grpc.Serve(l); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			b.fail(fmt.Errorf("gRPC stopped serving: %w", err))
		}
	})
}

func (b *Broker) serveCall(ctx context.Context, method string, req any, handler grpc.UnaryHandler) (any, error) {
	if t := b.cfg.Tracer; t != nil {
		return rpc.Respond(t.Serve(ctx, method, req, handler))
	}
	return rpc.Respond(handler(ctx, req))
}

// serveRead keeps the response's memory reserved until it is sent. The generated handler can't return an rpc.Held.
func (b *Broker) serveRead(ctx context.Context, method string, req any) (any, error) {
	var holds membudget.Holds
	var space rpc.Space
	response, err := b.serveCall(ctx, method, req, func(ctx context.Context, _ any) (any, error) {
		var hold membudget.Hold
		defer func() { holds.Add(hold) }()
		switch req := req.(type) {
		case *pb.ReadReferralsRequest:
			return b.data.ReadReferralsHolding(ctx, req, &holds), nil
		case *pb.Referral:
			return b.data.ReadReferredHolding(ctx, req, &space, &hold)
		}
		return b.data.ReadHolding(ctx, req.(*pb.ReadRequest), &space, &hold)
	})
	if err != nil {
		space.Return()
		holds.Release()
		return nil, err
	}
	return rpc.Held{Message: response, Release: holds.Release, Space: &space}, nil
}

// servedWhileStarting lists the calls that must work without a raft leader, because brokers need
// them to find or recover their cluster, or an operator needs them to learn why a start hangs.
var servedWhileStarting = map[string]bool{
	pb.ClusterRecovery_Inspect_FullMethodName: true,
	pb.ClusterRecovery_Refound_FullMethodName: true,
	pb.Controller_Promise_FullMethodName:      true,
	pb.Controller_Recall_FullMethodName:       true,
	pb.Support_Collect_FullMethodName:         true,
}

// admit refuses calls while the node is starting, and calls for another cluster that had a
// broker at this address.
func (b *Broker) admit(ctx context.Context) error {
	if !wait.IsClosed(b.ready) {
		return stream.WithReason(stream.Errorf(stream.Unavailable, "broker", "this broker is starting"), stream.BrokerStarting)
	}
	if id := grpcmetadata.ValueFromIncomingContext(ctx, rpc.ClusterHeader); len(id) > 0 && id[0] != b.identity.ClusterID {
		closeMisdirected(ctx) // two clusters can have the same node ids
		return stream.Errorf(stream.Unavailable, "broker", "this broker belongs to cluster %s, not %s", b.identity.ClusterID, id[0])
	}
	return nil
}
