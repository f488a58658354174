package broker

import (
	"context"
	"time"

	"shardstream/internal/dns"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A twin is another running process of this node, on a copy of the data directory. The process that
// starts later gives way (I28). Only an answer counts, because gossip and the metadata take a killed
// process for alive, and its successor must not wait.

// twinTimeout is how long a start at a new address waits if the previous address is silent.
const twinTimeout = 500 * time.Millisecond

// refuseRegisteredTwin asks at the address that this disk last registered. It runs before gossip
// starts, because gossip would lead the twin's traffic to this process.
func (b *Broker) refuseRegisteredTwin(ctx context.Context, ownHost string) error {
	address := b.recovery.disk.GRPCAddress
	if address == "" || address == withPort(ownHost, b.cfg.GRPCListener) || b.twinAt(ctx, address) == nil {
		return nil
	}
	return b.twinError(address)
}

// refuseMovedTwin finds by gossip a twin that has changed its address since the copy was made.
func (b *Broker) refuseMovedTwin(ctx context.Context) error {
	for _, m := range b.group.DuplicateNodes() {
		if m.GRPC == b.recovery.disk.GRPCAddress || m.GRPC == b.group.Self().GRPC {
			continue
		}
		// This process may answer there under another name, but it knows no raft leader yet.
		if b.twinAt(ctx, m.GRPC).GetLeaderNode() != "" {
			return b.twinError(m.GRPC)
		}
	}
	return nil
}

// twinAt returns the answer of a process of this node at a gRPC address, or nil.
func (b *Broker) twinAt(ctx context.Context, address string) *pb.InspectResponse {
	dns.System.Await(ctx, address)
	ctx, cancel := context.WithTimeout(ctx, twinTimeout)
	defer cancel()
	conn, end, err := b.conns.DialOnce(ctx, address)
	if err != nil {
		return nil
	}
	defer end()
	answer, err := pb.NewClusterRecoveryClient(conn).Inspect(ctx, &pb.InspectRequest{})
	if err != nil || answer.NodeId != string(b.identity.NodeID) || answer.ClusterId != b.identity.ClusterID {
		return nil
	}
	return answer
}

func (b *Broker) twinError(address string) error {
	return stream.Errorf(stream.AlreadyExists, "broker.Open",
		"node %s already runs at %s, so %s is a copy: stop that process first, or use an empty data directory and another --node-id",
		b.identity.NodeID, address, b.cfg.DataDir)
}
