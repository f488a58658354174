package broker

import (
	"context"

	"google.golang.org/grpc"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
)

// inProcessCluster is the Cluster client for a gateway in the same process.
type inProcessCluster struct{ service *clusterService }

func (c inProcessCluster) Propose(ctx context.Context, in *pb.ProposeRequest, _ ...grpc.CallOption) (*pb.ProposeResponse, error) {
	return rpc.Respond(c.service.Propose(ctx, in))
}

func (c inProcessCluster) ReadIndex(ctx context.Context, in *pb.ReadIndexRequest, _ ...grpc.CallOption) (*pb.ReadIndexResponse, error) {
	return rpc.Respond(c.service.ReadIndex(ctx, in))
}

func (c inProcessCluster) NodeStatus(ctx context.Context, in *pb.NodeStatusRequest, _ ...grpc.CallOption) (*pb.NodeStatusResponse, error) {
	return rpc.Respond(c.service.NodeStatus(ctx, in))
}

func (c inProcessCluster) ListDamage(ctx context.Context, in *pb.ListDamageRequest, _ ...grpc.CallOption) (*pb.ListDamageResponse, error) {
	return rpc.Respond(c.service.ListDamage(ctx, in))
}

func (c inProcessCluster) AcceptDamage(ctx context.Context, in *pb.AcceptDamageRequest, _ ...grpc.CallOption) (*pb.AcceptDamageResponse, error) {
	return rpc.Respond(c.service.AcceptDamage(ctx, in))
}

func (c inProcessCluster) WatchMetadata(ctx context.Context, in *pb.WatchMetadataRequest, _ ...grpc.CallOption) (grpc.ServerStreamingClient[pb.MetadataEvent], error) {
	return rpc.Pipe(ctx, func(out grpc.BidiStreamingServer[pb.WatchMetadataRequest, pb.MetadataEvent]) error {
		return c.service.WatchMetadata(in, out)
	}), nil
}
