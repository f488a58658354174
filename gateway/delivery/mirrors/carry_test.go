package mirrors

import (
	"testing"

	"shardstream/admin/mirrorcheck"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func TestPositionsAcrossAReplacement_M12(t *testing.T) {
	number := func(created int64, next stream.Offset) stream.SequenceNumber {
		return stream.ContinuationSequence(0, created, next, 0)
	}
	// The shard was created in second 100, and promoted at offset 10 in second 200.
	shard := func(start, sharedEnd stream.Offset, oldest stream.SequenceNumber) replacedShard {
		return replacedShard{
			Shard: &pb.Shard{Mirrored: true}, readable: true, start: start, sharedEnd: sharedEnd,
			numberBefore: func(o stream.Offset) (stream.SequenceNumber, error) {
				if o = max(o, start); o > 10 {
					return number(200, o), nil
				}
				return number(100, o), nil
			},
			oldestAtSource: func() (mirrorcheck.SourceRecord, bool, error) {
				return mirrorcheck.SourceRecord{Number: oldest}, true, nil
			},
		}
	}
	first := number(100, 1)
	for _, c := range []struct {
		name   string
		shard  replacedShard
		offset stream.Offset
		after  string
		known  bool
	}{
		{"among shared records", shard(0, 10, first), 4, number(100, 4).String(), true},
		{"among diverged records", shard(0, 10, first), 15, number(100, 10).String(), true},
		{"in a shard of this site only", shard(0, 0, first), 15, "", true},
		{"after deleted shared records", shard(6, 10, first), 6, number(100, 6).String(), true},
		{"among deleted records", shard(6, 10, first), 3, "", false},
		{"after deleted diverged records", shard(15, 15, first), 15, "", false},
		{"before all of the source's records", shard(15, 15, number(300, 1)), 15, "", true},
		{"in an unreadable shard", replacedShard{}, 4, "", false},
	} {
		if after, known := c.shard.toSource(c.offset); after != c.after || known != c.known {
			t.Errorf("a position %s becomes %q, %t; want %q, %t", c.name, after, known, c.after, c.known)
		}
	}

	sh := shard(2, 10, first)
	for after, want := range map[stream.SequenceNumber]stream.Offset{number(100, 0): 2, number(100, 4): 4, number(300, 50): 10} {
		if got, known := sh.fromSource(after.String()); got != want || !known {
			t.Errorf("the source's position %+v becomes offset %d, %t; want %d", after, got, known, want)
		}
	}
	sh.hasGaps = true
	if _, known := sh.fromSource(number(100, 4).String()); known {
		t.Error("the source's position passes records that the source never had")
	}
}
