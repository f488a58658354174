package reader

import (
	"context"

	"shardstream/gateway/cluster/leaders"
	"shardstream/metadata"
	"shardstream/stream"
)

// MayReuse reports whether a consumer may still use the records from an offset on, in batches that it has kept from an earlier
// page. If not, it must read them again, and that read skips what is deleted, or fails with the cause.
func (r Reader) MayReuse(ctx context.Context, t leaders.Target, from uint64, batches ...stream.Batch) bool {
	isDeleted := metadata.PositionIn(t.Shard, from).Resume(t.Shard).Kept > from
	if isDeleted || r.Permit(t) != nil {
		return false
	}
	oldestMs := metadata.ExpiredBefore(t.Metadata.Cluster, t.Stream.Stream, r.NowMs())
	var usableKey uint32 // the last data key that has passed its check; 0 stands for no encryption
	for _, b := range batches {
		if b.Arrival() < oldestMs {
			return false
		}
		if b.DataKey() == usableKey {
			continue
		}
		if r.Keys.Check(ctx, t.Metadata, t.Stream, b.DataKey()) != nil {
			return false
		}
		usableKey = b.DataKey()
	}
	return true
}
