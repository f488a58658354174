package relay

import (
	"testing"

	"google.golang.org/grpc/metadata"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
)

func TestOnlyTheBrokerCanComputeItsDigests(t *testing.T) {
	published := func(s *Service, digest string) string {
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(rpc.FileDigestHeader, digest))
		if _, err := s.Report(ctx, &pb.GatewayReport{Files: []*pb.GatewayFile{{}}}); err != nil {
			t.Fatal(err)
		}
		return string(s.Gateways()[0].Files[0].Digest)
	}
	s := new(Service)
	first := published(s, "a")
	if published(s, "a") != first || published(s, "b") == first {
		t.Error("the digests of one broker do not identify the content")
	}
	if published(new(Service), "a") == first {
		t.Error("another process has computed the same digest")
	}
}
