package records

import (
	"context"
	"time"

	"shardstream/admin/lag"
	"shardstream/gateway/api/operation"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// startsTimeout bounds the wait for an unresponsive shard leader. The read that follows reports that leader.
const startsTimeout = 2 * time.Second

// DeletedBefore is metadata.View.DeletedBefore with the shard leaders' responses. A shard whose leader does not respond counts as
// one that has lost records.
func DeletedBefore(c *operation.Call, m *metadata.View, v *metadata.Stream, r metadata.TimeRange) int64 {
	return m.DeletedBefore(v, r, c.Clock.NowMs(), func(shards []*pb.Shard) bool {
		ctx, cancel := context.WithTimeout(c.Context(), startsTimeout)
		defer cancel()
		data := func(_ context.Context, node string) (pb.DataClient, error) { return c.Leaders.Broker(m, node) }
		// The range begins before the cutoff of the deletion, so its first record is the shard's oldest record. A query by time
		// finds that offset exactly even in the archive, unlike a query without a time. An offset above 0 means that the shard
		// has lost records.
		responses := lag.Cluster{Meta: m, Data: data}.Ask(ctx, shards, func(_ *pb.Shard, q *pb.ProgressQuery) {
			q.FromMs = r.FromMs
			q.ByCopyTime = true
		})
		for _, p := range responses {
			if p.Start > 0 || p.Problem != "" {
				return true
			}
		}
		return false
	})
}
