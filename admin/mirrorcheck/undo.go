package mirrorcheck

import (
	"cmp"
	"context"
	"sync/atomic"

	"shardstream/admin/lag"
	"shardstream/internal/parallel"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// In a failback, a mirror replaces a stream, which the cluster keeps as a deleted stream. An undo brings that stream back,
// and deletes the mirror. This file counts the records that an undo would lose.

// countWidth is the number of shards that CountOnlyIn compares at a time.
const countWidth = 16

// CountOnlyIn returns how many records of s another stream of the same cluster lacks. It compares a replaced stream and its
// mirror before an undo. Gaps can make the count too high, but never too low.
func CountOnlyIn(ctx context.Context, c lag.Cluster, s, other *metadata.Stream) (uint64, error) {
	var total atomic.Uint64
	errs := make([]error, len(s.Shards))
	parallel.Each(s.Shards, countWidth, func(i int, sh *pb.Shard) {
		if metadata.IsListed(sh) {
			var count uint64
			count, errs[i] = countOnlyInShard(ctx, c, sh, other.Shard(sh.Number))
			total.Add(count)
		}
	})
	return total.Load(), cmp.Or(errs...)
}

func countOnlyInShard(ctx context.Context, c lag.Cluster, sh, other *pb.Shard) (uint64, error) {
	oldest, err := c.RecordFromOffset(ctx, sh, 0)
	if err != nil {
		return 0, err
	}
	all := metadata.RecordsIn(sh, uint64(oldest.Offset), uint64(oldest.End))
	if other == nil || !metadata.IsListed(other) || metadata.CreatedSecond(other) != metadata.CreatedSecond(sh) {
		return all, nil
	}
	comparison := ShardComparison{
		Start: oldest.Offset,
		End:   oldest.End,
		NumberAt: func(o stream.Offset) (stream.SequenceNumber, error) {
			r, err := c.RecordFromOffset(ctx, sh, o)
			return r.Number, err
		},
		FirstFrom: func(number string) (_ SourceRecord, found bool, err error) {
			var r lag.FoundRecord
			if n, ok := stream.ParseExactSequence(number); ok {
				r, err = c.RecordFromNumber(ctx, other, n)
			} else {
				r, err = c.RecordFromOffset(ctx, other, 0)
			}
			return SourceRecord{Number: r.Number, Ordinal: metadata.RecordsIn(other, 0, uint64(r.Offset)) + 1}, r.Offset < r.End, err
		},
	}
	from, to, err := comparison.Shared()
	if err != nil {
		return 0, err
	}
	shared, _, err := comparison.CountAtSource(from, to)
	return all - min(shared, metadata.RecordsIn(sh, uint64(from), uint64(to))), err
}
