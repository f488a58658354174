package broker

import (
	"strings"
	"testing"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func gatewayWatch() *pb.WatchMetadataRequest {
	return &pb.WatchMetadataRequest{WithSessionKeys: true, FeatureLevel: metadata.FeatureLevel}
}

func TestWatchOfAnOldGatewayIsRefused(t *testing.T) {
	b := open(t, t.TempDir())
	defer closeBroker(t, b)
	for level, isRefused := range map[uint32]bool{0: true, metadata.MinLevel: true, metadata.FeatureLevel: false} {
		watch, err := b.Cluster().WatchMetadata(t.Context(), &pb.WatchMetadataRequest{FeatureLevel: level})
		must(t, err)
		if _, err := watch.Recv(); (err != nil) != isRefused || isRefused && !strings.Contains(err.Error(), "upgrade it") {
			t.Errorf("level %d: %v", level, err)
		}
	}
}
