package archive

import (
	"context"

	"shardstream/broker/archive/chunk"
	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Mark stores the marker of the archive of a cluster that is being restored.
func Mark(ctx context.Context, b bucket.Bucket, cluster *pb.ClusterInfo) error {
	return b.Put(ctx, markerOf(cluster), []byte(markerText))
}

// Import stores the chunks of a shard that is being restored. a must have one span. batches passes the
// span's batches to its argument, in order.
func Import(ctx context.Context, b bucket.Bucket, id stream.ShardID, a *pb.ShardArchive, batches func(func(stream.Batch) error) error) error {
	span := a.Spans[0]
	c, content, firstMs := chunk.Chunk{From: a.Start}, []byte(nil), int64(0)
	store := func() error {
		c.CRC = chunk.Checksum(content)
		err := b.Put(ctx, keyOf(dirOf(span.ClusterId, id, span.Era), c, firstMs), content)
		c.From, content = c.To, content[:0]
		return err
	}
	err := batches(func(batch stream.Batch) error {
		if len(content) > 0 && len(content)+len(batch) > defaultChunkBytes {
			if err := store(); err != nil {
				return err
			}
		}
		if len(content) == 0 {
			firstMs = batch.Arrival()
		}
		content, c.To, c.LastMs = append(content, batch...), uint64(batch.End()), batch.Arrival()
		return nil
	})
	if err != nil {
		return err
	}
	c.To = span.End // the shard may end in a hole
	return store()
}
