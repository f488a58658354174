package gateway

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	pb "shardstream/proto/shardstream/v1"
)

// Gateways make none of the archive's calls.

func (fakeData) FindStamp(context.Context, *pb.FindStampRequest, ...grpc.CallOption) (*pb.FindStampResponse, error) {
	return nil, errors.ErrUnsupported
}

func (fakeData) CheckArchive(context.Context, *pb.CheckArchiveRequest, ...grpc.CallOption) (*pb.CheckArchiveResponse, error) {
	return nil, errors.ErrUnsupported
}
