package archive

import (
	"log/slog"
	"strings"
	"testing"

	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
)

// TestFindEndWithoutChunks checks that readers of a recovered cluster do not wait for records that no
// chunk needs to have.
func TestFindEndWithoutChunks(t *testing.T) {
	const cutoff = 1000
	for _, c := range []struct {
		name           string
		shard          *pb.Shard
		wanted, logged bool
	}{
		{"expired in a stream that is not archived", &pb.Shard{CreatedMs: cutoff - 1}, false, false},
		{"expired or lost", &pb.Shard{CreatedMs: cutoff - 1}, true, true},
		{"given up", &pb.Shard{CreatedMs: cutoff, Recoveries: []*pb.Recovery{{Start: 0, End: 5}}}, true, false},
	} {
		empty, err := bucket.Open(t.Context(), t.TempDir(), "")
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		a := &Archive{cfg: Config{Bucket: empty}, logger: slog.New(slog.NewTextHandler(&log, nil))}
		c.shard.Archive = &pb.ShardArchive{Spans: []*pb.ArchiveSpan{{ClusterId: "previous"}}, Unsure: true}
		j := &job{Shard: Shard{Cutoff: cutoff}, progress: new(progress), meta: c.shard, start: 5, wanted: c.wanted}
		if err := a.findEnd(t.Context(), j); err != nil || !j.change.Found || j.change.To != 0 {
			t.Errorf("%s: the change is %v, and the error %v", c.name, j.change, err)
		}
		if strings.Contains(log.String(), "from=0 to=5") != c.logged {
			t.Errorf("%s: the log has %q", c.name, log.String())
		}
	}
}
