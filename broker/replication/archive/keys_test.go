package archive

import (
	"testing"

	"shardstream/broker/replication/archive/chunk"
	pb "shardstream/proto/shardstream/v1"
)

// TestChunksWithoutBatches_T3 checks that the time 0 in the key of an empty chunk makes no record look expired.
func TestChunksWithoutBatches_T3(t *testing.T) {
	objects := parseKeys("d/", []string{
		keyOf("d/", chunk.Chunk{From: 5, To: 10}, 0),
		keyOf("d/", chunk.Chunk{From: 10, To: 20, LastMs: 300}, 200),
		keyOf("d/", chunk.Chunk{From: 25, To: 30}, 0),
	})
	sh := &pb.Shard{Archive: &pb.ShardArchive{Spans: []*pb.ArchiveSpan{{End: 30, LastMs: 400}}}}
	for o, want := range map[uint64]int64{0: 200, 5: 200, 10: 300, 20: 400, 25: 400} {
		if c := pick(objects, "d/", sh, o); c.LastMs != want {
			t.Errorf("the range of offset %d has the last time %d, want %d", o, c.LastMs, want)
		}
	}
}

func TestUnknownStamps_T4(t *testing.T) {
	cluster := &pb.ClusterInfo{Archive: &pb.Archive{Stamps: []*pb.ArchiveStamp{{NodeId: "a_/b", Number: 5, Token: 7}}}}
	for s, unknown := range map[*pb.ArchiveStamp]bool{
		{NodeId: "a_/b", Number: 5, Token: 7}: false,
		{NodeId: "a_/b", Number: 4, Token: 8}: false,
		{NodeId: "a_/b", Number: 5, Token: 8}: true,
		{NodeId: "a_/b", Number: 6, Token: 7}: true,
		{NodeId: "c", Number: 1, Token: 7}:    true,
		{NodeId: "c", Number: 0, Token: 7}:    false, // from a cluster with two releases
	} {
		if key := stampKey("x", s); (unknownStamp(cluster, []string{key}) == key) != unknown {
			t.Errorf("%s: want unknown to be %v", key, unknown)
		}
	}
	for _, key := range []string{"", "stamps/x/objection", "stamps/x/1_0000000000000007_a.stamp.tmp", "stamps/x/1_0000000000000007_../../a.stamp"} {
		if cluster, _ := parseStamp(key); cluster != "" {
			t.Errorf("%q is taken for a stamp", key)
		}
	}
}
