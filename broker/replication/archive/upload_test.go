package archive

import (
	"log/slog"
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

// TestMissingUnlessExpired_T3 checks for which offsets without a chunk the readers of a recovered cluster wait.
func TestMissingUnlessExpired_T3(t *testing.T) {
	const cutoff = 1000
	for _, c := range []struct {
		name              string
		afterMs, beforeMs int64
		recoveries        []*pb.Recovery
		wanted, missing   bool
	}{
		{"too young to expire", cutoff, cutoff + 1, nil, false, true},
		{"expired in a stream that is not archived", cutoff - 1, cutoff, nil, false, false},
		{"expired or lost", cutoff - 1, cutoff, nil, true, true},
		{"before a chunk without batches", cutoff - 1, 0, nil, true, true},
		{"before an expired record", cutoff - 2, cutoff - 1, nil, true, false},
		{"given up", cutoff, cutoff, []*pb.Recovery{{Start: 0, End: 5}}, true, false},
	} {
		a := &Archive{logger: slog.New(slog.DiscardHandler)}
		j := &job{Shard: Shard{Cutoff: cutoff}, meta: &pb.Shard{Recoveries: c.recoveries}, allowed: c.wanted}
		if got := a.missing(j, "", 0, 5, c.afterMs, c.beforeMs); got != c.missing {
			t.Errorf("%s: missing is %v", c.name, got)
		}
	}
}
