package streamrestore

import (
	"slices"
	"testing"

	"shardstream/broker/backup"
	pb "shardstream/proto/shardstream/v1"
)

func TestNewLogHasNoHolesAndNoTrimmedRecords(t *testing.T) {
	stored := &backup.Shard{Start: 5, End: 40, Holes: []backup.Hole{{Start: 5, End: 8}, {Start: 20, End: 30}, {Start: 35, End: 50}}}
	s := newShard(&pb.Shard{Trimmed: &pb.TrimOffset{Offset: 10}}, stored)
	if s.records() != 15 {
		t.Errorf("the new log has %d records, want 15", s.records())
	}
	for old, want := range map[uint64]uint64{0: 0, 10: 0, 11: 1, 20: 10, 25: 10, 30: 10, 31: 11, 35: 15, 1000: 15} {
		if got := s.newOffset(old); got != want {
			t.Errorf("offset %d becomes %d, want %d", old, got, want)
		}
	}
	for offset, want := range map[uint64][]span{0: {{10, 20}, {30, 35}}, 9: {{19, 20}, {30, 35}}, 10: {{30, 35}}, 14: {{34, 35}}, 15: nil} {
		if got := s.spansFrom(offset); !slices.Equal(got, want) {
			t.Errorf("a copy continues at offset %d with %v, want %v", offset, got, want)
		}
	}
}
