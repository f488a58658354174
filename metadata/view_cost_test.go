package metadata

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/testkit"
)

func TestViewChangeCostsTheSameInALargeCluster(t *testing.T) {
	small, large := viewOfSize(100, 100), viewOfSize(10_000, 10_000)
	for name, e := range map[string]*pb.MetadataEvent{
		"a new stream": {Index: 2, Streams: []*pb.Stream{{Id: 20_000, Name: "s55x"}}, Shards: []*pb.Shard{shardOf(20_000, 0, pb.ShardState_SHARD_STATE_OPEN, 0, 3)}},
		"a tag":        {Index: 2, Streams: []*pb.Stream{{Id: 1, Name: "s1", Tags: map[string]string{"a": "b"}}}},
		"a removal":    {Index: 2, RemovedStreams: []uint64{55}},
	} {
		allocated := func(m *View) uint64 {
			return testkit.Allocated(func() {
				for range 100 {
					m.Apply([]*pb.MetadataEvent{e})
				}
			}) / 100
		}
		if few, many := allocated(small), allocated(large); many > 2*few {
			t.Errorf("%s allocates %d bytes in a small view, and %d in a large view", name, few, many)
		}
	}
}
