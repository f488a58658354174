package shards

import (
	"context"

	"google.golang.org/grpc"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// FindStamp looks for another broker's stamp in this node's archive.
func (s *Data) FindStamp(ctx context.Context, req *pb.FindStampRequest) (*pb.FindStampResponse, error) {
	return s.Host.Archive.FindStamp(ctx, req.Key)
}

// CheckArchive looks for the missing and damaged chunks of a shard that this node leads.
func (s *Data) CheckArchive(ctx context.Context, req *pb.CheckArchiveRequest) (answer *pb.CheckArchiveResponse, _ error) {
	h, err := s.Host.reading(shardOf(req.Shard))
	if err == nil {
		answer, err = s.Host.Archive.Check(ctx, s.Host.whole(h), req)
	}
	if err != nil {
		return &pb.CheckArchiveResponse{Error: pb.ErrorKind(stream.KindOf(err)), Detail: err.Error()}, nil
	}
	return answer, nil
}

func (c inProcessData) FindStamp(ctx context.Context, in *pb.FindStampRequest, _ ...grpc.CallOption) (*pb.FindStampResponse, error) {
	return rpc.Respond(c.service.FindStamp(ctx, in))
}

func (c inProcessData) CheckArchive(ctx context.Context, in *pb.CheckArchiveRequest, _ ...grpc.CallOption) (*pb.CheckArchiveResponse, error) {
	return rpc.Respond(c.service.CheckArchive(ctx, in))
}
