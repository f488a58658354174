package broker

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"shardstream/admin/lag"
	"shardstream/broker/api/relay"
	"shardstream/broker/control/autoupgrade"
	"shardstream/broker/control/controller"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// clusterService is the gRPC service for gateways and operators. This file has the calls that go
// through raft. The others are in watch_metadata.go, node_status.go and corruption.go. No call
// reaches the service before the node has opened its shards.
type clusterService struct {
	pb.UnimplementedClusterServer
	*Broker
	incarnation uint64 // the number of this process among the node's registered starts
	startedMs   int64
	lags        lag.Exporter
	relay       relay.Service
	older       gatewayWatches
	finisher    *autoupgrade.Finisher

	heldSinceMs     int64 // since when this node has held the upgrade, or 0
	finishesUpgrade bool  // no operator holds the upgrade
}

// maxCallerCommand limits a command from a gateway or an operator, in bytes. The metadata does not
// limit every field, and no broker can read a snapshot that has a stream of more than 16 MiB.
const maxCallerCommand = 1 << 20

// Propose applies a command from a gateway or an operator. It refuses commands that only brokers
// may propose.
func (s *clusterService) Propose(ctx context.Context, req *pb.ProposeRequest) (*pb.ProposeResponse, error) {
	c := req.GetCommand()
	if !controller.ForCallers(c) {
		return nil, stream.Errorf(stream.Invalid, "broker.Propose", "only brokers may propose %T", c.GetOp())
	}
	if size := proto.Size(c); size > maxCallerCommand {
		return nil, stream.Errorf(stream.Invalid, "broker.Propose", "the command has %d bytes, and the limit is %d", size, maxCallerCommand)
	}
	if r := c.GetRemoveBroker(); r != nil && s.finisher.IsLastHolder(ctx, r.NodeId) {
		detail := "only broker " + r.NodeId + " holds the upgrade: restart another broker with --hold-upgrade, or finish the upgrade"
		return refusal(detail), nil
	}
	if detail := purgeObstacle(s.meta.State(), req); detail != "" {
		return refusal(detail), nil
	}
	result, err := s.control.Propose(ctx, c)
	if err != nil {
		return nil, err
	}
	return &pb.ProposeResponse{Result: result}, nil
}

// refusal returns the response to a command that this node does not pass on to raft.
func refusal(detail string) *pb.ProposeResponse {
	return &pb.ProposeResponse{Result: &pb.CommandResult{Error: pb.ErrorKind_ERROR_KIND_INVALID, Detail: detail}}
}

// purgeObstacle returns why a request may not purge a replaced stream, or "" (M10).
func purgeObstacle(state *metadata.State, req *pb.ProposeRequest) string {
	s := state.Stream(req.GetCommand().GetPurgeStream().GetStreamId())
	if metadata.AwaitedMirror(s) == "" || slices.Contains(req.GetAcceptLoss(), metadata.LossUncopied) {
		return ""
	}
	return "deleted stream " + s.GetDeletion().GetName() + " may have the only copy of its records, because the mirror that has replaced it " +
		"has not caught up: to purge it anyway, add --accept-loss " + metadata.LossUncopied + ", which needs the command of release 2.0.0 or later"
}

// ReadIndex returns a raft index. Metadata with this index has everything that was
// committed before the call.
func (s *clusterService) ReadIndex(ctx context.Context, _ *pb.ReadIndexRequest) (*pb.ReadIndexResponse, error) {
	index, err := s.control.ReadIndex(ctx)
	if err != nil {
		return nil, err
	}
	return &pb.ReadIndexResponse{Index: index}, nil
}
