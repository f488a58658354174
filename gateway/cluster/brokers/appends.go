package brokers

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// Small puts and small writes of leases share one gRPC stream to each broker, instead of making a call each.

// smallWrite is the size in bytes of the largest write that shares a stream. A call of its own costs
// more CPU time than such a write. A larger write gains little, and would delay the others.
const smallWrite = 32 << 10

// Append sends a single small batch over the broker's stream of batches, if that stream is open.
func (c dataClient) Append(ctx context.Context, in *pb.AppendRequest, o ...grpc.CallOption) (*pb.AppendResponse, error) {
	if len(in.Batches) == 1 && len(in.Batches[0].Batch) <= smallWrite {
		if x := c.appends.current(ctx); x != nil {
			result, err := x.call(ctx, in.Batches[0])
			if err != nil {
				return nil, err
			}
			return &pb.AppendResponse{Results: []*pb.AppendResult{result}}, nil
		}
	}
	return c.DataClient.Append(ctx, in, o...)
}

// Lease sends a small write of one item over the broker's stream of lease calls, if that stream is open.
func (c dataClient) Lease(ctx context.Context, in *pb.LeaseRequest, o ...grpc.CallOption) (*pb.LeaseResponse, error) {
	if len(in.GetWrite().GetWrites()) == 1 {
		if x := c.leases.current(ctx); x != nil {
			if encoded, err := proto.Marshal(in); err == nil && len(encoded) <= smallWrite {
				return x.call(ctx, encoded)
			}
		}
	}
	return c.DataClient.Lease(ctx, in, o...)
}

func openAppends(ctx context.Context, broker pb.AppendsClient) (frames[*pb.ShardBatch, *pb.AppendResult], error) {
	calls, err := broker.Exchange(ctx)
	return frames[*pb.ShardBatch, *pb.AppendResult]{
		send:    func(batches []*pb.ShardBatch) error { return calls.Send(&pb.AppendFrame{Batches: batches}) },
		receive: func() (resultFrame[*pb.AppendResult], error) { return calls.Recv() },
	}, err
}

func openLeases(ctx context.Context, broker pb.AppendsClient) (frames[[]byte, *pb.LeaseResponse], error) {
	calls, err := broker.Leases(ctx)
	return frames[[]byte, *pb.LeaseResponse]{
		send:    func(requests [][]byte) error { return calls.Send(&pb.LeaseFrame{Requests: requests}) },
		receive: func() (resultFrame[*pb.LeaseResponse], error) { return calls.Recv() },
	}, err
}
