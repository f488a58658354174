package archive

import (
	"context"

	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// WriteMarker stores the marker of the archive of a cluster that is being restored.
func WriteMarker(ctx context.Context, b bucket.Bucket, cluster *pb.ClusterInfo) error {
	return b.Put(ctx, markerOf(cluster), []byte(markerText))
}

// Import stores the chunks of a shard that is being restored. a must have one span. batches passes the
// span's batches to its argument, in order.
func Import(
	ctx context.Context, b bucket.Bucket, id stream.ShardID, a *pb.ShardArchive,
	batches func(func(stream.Batch) error) error,
) error {
	span := a.Spans[0]
	from, open, size := a.Start, []stream.Batch(nil), 0
	store := func(to uint64) error {
		key, content := encode(dirOf(span.ClusterId, id, span.Era), from, to, open, true)
		from, open, size = to, nil, 0
		return b.Put(ctx, key, content)
	}
	err := batches(func(batch stream.Batch) error {
		if size > 0 && size+batch.UncompressedLen() > defaultChunkBytes {
			if err := store(uint64(open[len(open)-1].End())); err != nil {
				return err
			}
		}
		open, size = append(open, batch), size+batch.UncompressedLen()
		return nil
	})
	if err != nil {
		return err
	}
	return store(span.End) // the shard may end in a hole
}
