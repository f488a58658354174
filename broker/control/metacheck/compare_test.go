package metacheck

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

func TestJudgeDigests(t *testing.T) {
	for _, tc := range []struct {
		digests string // of the voters a, b, c and so on; "-" is unknown. The node's own digest is "x".
		want    *pb.MetadataCheck
	}{
		{"x x x", &pb.MetadataCheck{}},
		{"x x y", &pb.MetadataCheck{}},
		{"x x -", &pb.MetadataCheck{}},
		{"x - -", nil},
		{"x y y", &pb.MetadataCheck{DiffersFrom: []string{"b", "c"}, Outvoted: true}},
		{"x y -", &pb.MetadataCheck{DiffersFrom: []string{"b"}}},
		{"x y z", &pb.MetadataCheck{DiffersFrom: []string{"b", "c"}}},
		{"x y y - -", &pb.MetadataCheck{DiffersFrom: []string{"b", "c"}}},
		{"y", &pb.MetadataCheck{DiffersFrom: []string{"a"}, Outvoted: true}},
	} {
		var voters []string
		var digests [][]byte
		for i, d := range strings.Fields(tc.digests) {
			voters, digests = append(voters, string(rune('a'+i))), append(digests, []byte(strings.Trim(d, "-")))
		}
		if got := judgeDigests([]byte("x"), voters, digests); !proto.Equal(got, tc.want) {
			t.Errorf("%s: %v, want %v", tc.digests, got, tc.want)
		}
	}
}
