package metadata

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestRecordsInOmitsGivenUpChunks(t *testing.T) {
	sh := &pb.Shard{Recoveries: []*pb.Recovery{
		{Start: 10, End: 20, Archived: true}, {Start: 15, End: 25, Archived: true}, {Start: 30, End: 40, BehindEnd: true},
	}}
	for _, c := range [][3]uint64{{0, 50, 35}, {0, 10, 10}, {12, 22, 0}, {12, 27, 2}, {9, 5, 0}} {
		if got := RecordsIn(sh, c[0], c[1]); got != c[2] {
			t.Errorf("offsets [%d, %d) have %d records, want %d", c[0], c[1], got, c[2])
		}
	}
}
