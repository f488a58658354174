package shards

import (
	"context"

	"google.golang.org/grpc"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
)

// ReportUsage adds a gateway's bytes to the node's totals.
func (s *Data) ReportUsage(_ context.Context, report *pb.UsageReport) (*pb.ReportUsageResponse, error) {
	state := s.Host.meta.State()
	s.Usage.Add(report, func(name string) bool { return state.StreamByName(name) != nil })
	return &pb.ReportUsageResponse{}, nil
}

// ReadUsage returns the node's totals.
func (s *Data) ReadUsage(context.Context, *pb.ReadUsageRequest) (*pb.ReadUsageResponse, error) {
	return s.Usage.Read(), nil
}

func (c inProcessData) ReportUsage(ctx context.Context, in *pb.UsageReport, _ ...grpc.CallOption) (*pb.ReportUsageResponse, error) {
	return rpc.Respond(c.service.ReportUsage(ctx, in))
}

func (c inProcessData) ReadUsage(ctx context.Context, in *pb.ReadUsageRequest, _ ...grpc.CallOption) (*pb.ReadUsageResponse, error) {
	return rpc.Respond(c.service.ReadUsage(ctx, in))
}
