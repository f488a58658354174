package permission

import (
	"log/slog"
	"testing"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func TestPolicyCacheDropsWhatNoResourceHas(t *testing.T) {
	a := New(nil, slog.New(slog.DiscardHandler))
	p := &a.policies
	for _, text := range []string{"of a stream", "of a consumer", "replaced"} {
		p.of(text)
	}
	s := &pb.Stream{Id: 1, Name: "s", Policy: "of a stream", Consumers: []*pb.Consumer{{Name: "c", Policy: "of a consumer"}}}
	a.DropUnusedPolicies(new(metadata.View).Apply([]*pb.MetadataEvent{{Cluster: &pb.ClusterInfo{}, Streams: []*pb.Stream{s}}}))
	if len(p.docs) != 2 || p.docs["replaced"] != nil {
		t.Errorf("the cache has %v", p.docs)
	}
	a.DropUnusedPolicies(new(metadata.View))
	if len(p.docs) > 0 {
		t.Errorf("without metadata, the cache has %v", p.docs)
	}
}
