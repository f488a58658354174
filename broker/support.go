package broker

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc/peer"

	"shardstream/admin/support"
	"shardstream/broker/api/access"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// supportService describes this process for a support bundle.
type supportService struct {
	pb.UnimplementedSupportServer
	source *support.Source // may be nil
}

func (s supportService) Collect(ctx context.Context, req *pb.CollectRequest) (*pb.CollectResponse, error) {
	const op = "broker.Collect"
	if s.source == nil {
		return nil, stream.Errorf(stream.Invalid, op, "this process offers no support bundle")
	}
	// The guard has admitted an operator, or a caller without a certificate if TLS is not required.
	from, _ := peer.FromContext(ctx)
	address, _ := from.Addr.(*net.TCPAddr)
	hasCertificate := from.AuthInfo.(access.Caller).Name != ""
	isLocal := address != nil && address.IP.IsLoopback()
	trusted := hasCertificate || isLocal
	packed, err := s.source.Collect(ctx, support.Part(req.Part), time.Duration(req.DurationMs)*time.Millisecond, trusted)
	if err != nil {
		return nil, stream.Errorf(stream.Invalid, op, "%w", err)
	}
	return &pb.CollectResponse{Gzip: packed}, nil
}
