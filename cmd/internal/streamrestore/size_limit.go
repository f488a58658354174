package streamrestore

import (
	"context"
	"fmt"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// fitSizeLimit raises the size limit in the command EndRestore if the copy exceeds it, because the limit would otherwise delete
// restored records at once. Records can take many times their former space: the original may have been archived, or compressed
// by another setting.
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
	roomy := size / 9 * 10 // the copy then takes 90 % of the limit, about what one of the limit's trims leaves
	end.Stream.MaxBytes = (roomy/roundTo + 1) * roundTo
	r.result.MaxBytes, r.result.PreviousMaxBytes = end.Stream.MaxBytes, limit
	return nil
}

// measure returns the size of the copy as a size limit will count it. With an archive, the result can be a little too high.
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
	// The bytes since the Unix time of 1 ms are all bytes of the shard. 0 would mean that the field is unset.
	for shard, response := range cluster.Ask(ctx, r.filled(target), func(_ *pb.Shard, q *pb.ProgressQuery) { q.BytesSinceMs = 1 }) {
		if response.Problem != "" {
			return 0, passing{fmt.Errorf("can't measure %s for the size limit: %s", stream.ShardName(shard.Number), response.Problem)}
		}
		bytes += int64(response.BytesSince)
	}
	// A size limit does not count the records' origins, so subtract them. With an archive, leave them in, because their share of
	// an archived chunk is small but unknown.
	if v.Meta.Cluster.GetArchive() == nil {
		bytes -= int64(r.result.Records) * stream.OriginSize
	}
	return bytes, nil
}
