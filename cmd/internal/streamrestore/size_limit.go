package streamrestore

import (
	"context"
	"fmt"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// fitSizeLimit raises the size limit in the end of a restore if the copy exceeds it. Records can take many times their former
// space: the original may have been archived, or compressed by another setting.
func (r *Restore) fitSizeLimit(ctx context.Context, end *pb.EndRestore) error {
	const roundTo = 1 << 20
	limit := end.Stream.MaxBytes
	if limit == 0 {
		return nil
	}
	size, err := r.measure(ctx, end.StreamId)
	if err != nil || size <= limit {
		return err
	}
	roomy := size / 9 * 10 // as after one of the limit's trims
	end.Stream.MaxBytes = (roomy/roundTo + 1) * roundTo
	r.result.MaxBytes, r.result.PreviousMaxBytes = end.Stream.MaxBytes, limit
	return nil
}

// measure returns what a size limit will count of the copy. With an archive, it can be a little more.
func (r *Restore) measure(ctx context.Context, id uint64) (bytes int64, _ error) {
	v, err := r.Brokers.FetchView(ctx)
	if err != nil {
		return 0, passing{err}
	}
	target := v.Meta.Stream(id)
	if target == nil || metadata.IsDeleted(target.Stream) {
		return 0, errDeleted
	}
	if !metadata.IsRestoring(target.Stream) { // a concurrent command has set the limit
		return 0, nil
	}
	cluster, disconnect := v.Connect()
	defer disconnect()
	for shard, response := range cluster.Ask(ctx, r.filled(target), func(_ *pb.Shard, q *pb.ProgressQuery) { q.BytesSinceMs = 1 }) {
		if response.Problem != "" {
			return 0, passing{fmt.Errorf("can't measure %s for the size limit: %s", stream.ShardName(shard.Number), response.Problem)}
		}
		bytes += int64(response.BytesSince)
	}
	if v.Meta.Cluster.GetArchive() == nil { // a limit does not count origins, whose share of a chunk is small but unknown
		bytes -= int64(r.result.Records) * stream.OriginSize
	}
	return bytes, nil
}
