package broker

import (
	"context"
	"time"

	"shardstream/internal/dns"
	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A duplicate is another running process of this node, on a copy of the data directory. The process that starts later refuses to
// run (I28). Only a response from the other process proves a duplicate. Gossip and the metadata still show a killed process as
// alive, and a restart after a kill must not wait for them.

// duplicateTimeout is how long a start at a new address waits if the previous address is silent.
const duplicateTimeout = 500 * time.Millisecond

// refuseRegisteredDuplicate asks at the address that this disk last registered. It runs before gossip
// starts, because gossip would lead the duplicate's traffic to this process.
func (b *Broker) refuseRegisteredDuplicate(ctx context.Context, ownHost string) error {
	address := b.recovery.disk.GRPCAddress
	if address == "" || address == withPort(ownHost, b.cfg.GRPCListener) || b.duplicateAt(ctx, address) == nil {
		return nil
	}
	return b.duplicateError(address)
}

// refuseMovedDuplicate finds by gossip a duplicate that has changed its address since the copy was made.
func (b *Broker) refuseMovedDuplicate(ctx context.Context) error {
	for _, m := range b.group.DuplicateNodes() {
		if m.GRPC == b.recovery.disk.GRPCAddress || m.GRPC == b.group.Self().GRPC {
			continue
		}
		// This process may answer there under another name, but it knows no raft leader yet.
		if b.duplicateAt(ctx, m.GRPC).GetLeaderNode() != "" {
			return b.duplicateError(m.GRPC)
		}
	}
	return nil
}

// duplicateAt returns the response of a process of this node at a gRPC address, or nil.
func (b *Broker) duplicateAt(ctx context.Context, address string) *pb.InspectResponse {
	dns.System.Await(ctx, address)
	ctx, cancel := context.WithTimeout(ctx, duplicateTimeout)
	defer cancel()
	conn, end, err := b.conns.DialOnce(ctx, rpc.AnyNode, address) // the response names the node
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

func (b *Broker) duplicateError(address string) error {
	return stream.Errorf(stream.AlreadyExists, "broker.Open",
		"node %s already runs at %s, so %s is a copy: stop that process first, or use an empty data directory and another --node-id",
		b.identity.NodeID, address, b.cfg.DataDir)
}
