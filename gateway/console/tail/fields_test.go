package tail

import (
	"encoding/binary"
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestCursorFollowsOnlyLaterRecoveries(t *testing.T) {
	sh := &pb.Shard{Recoveries: []*pb.Recovery{{Start: 10, BehindEnd: true}, {Start: 1}, {Start: 20, BehindEnd: true}, {Start: 2}}}
	// A cursor of 1.0.0 has era 0. The varint has no room for era 9.
	for era, want := range map[Era]Field{0: {300, 3}, 1: {10, 3}, 2: {20, 3}, 3: {300, 3}, 8: {300, 8}, 9: {300, 3}} {
		b := Field{300, era}.Append(nil)
		if value, n := binary.Uvarint(b); value != 300 || n != len(b) {
			t.Errorf("era %d: 1.0.0 reads %d from %d bytes of %x", era, value, n, b)
		}
		got := ParseFields(b)[0]
		if got.Value = got.Era.Follow(sh, got.Value); got != want {
			t.Errorf("era %d: got %v, want %v", era, got, want)
		}
	}
}
