package backup

import (
	"context"
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A size limit counts an archived stream's records with the size of their chunks. In a restored log, they can be many times
// larger. So a restore saves the size with which they count, which is about that of the backup's chunks (metadata.RestoredSize).

// restoredShare is the largest share of its size limit that a restored stream counts as. The limit had not counted each shard's
// oldest chunk, so the stream's full size could exceed the limit.
const restoredShare = 0.96

// keepLimitSizes adds an entry to archives for each shard that is restored to a log, and whose stream's size limit should count
// it with the size of its chunks. That applies to a stream that was archived, and to one whose logs exceeded the limit while it
// waited for an upload. Counted with the size of its logs, such a stream could be trimmed right after the restore.
func (k *Backup) keepLimitSizes(ctx context.Context, archives map[stream.ShardID]*pb.ShardArchive) error {
	limited := make(map[*pb.Stream][]*part)
	for _, p := range k.parts {
		if s := k.state.Stream(uint64(p.Shard.Stream)); s.GetMaxBytes() > 0 && p.Start < p.End {
			limited[s] = append(limited[s], p)
		}
	}
	for s, parts := range limited {
		inChunks, inLogs := k.sizes(parts...)
		wasArchived := slices.ContainsFunc(parts, func(p *part) bool { return shardOf(k.view, p.Shard).GetArchive().GetSize() != nil })
		awaitedUpload := k.view.Cluster.GetArchive() != nil && inLogs > float64(s.MaxBytes)
		if !wasArchived && !awaitedUpload {
			continue
		}
		scale := min(1, restoredShare*float64(s.MaxBytes)/max(inChunks, 1))
		for _, p := range slices.DeleteFunc(parts, k.goesToArchive) {
			start, err := k.logStart(ctx, p)
			if err != nil {
				return err
			}
			bytes, _ := k.sizes(p)
			archives[p.Shard] = &pb.ShardArchive{Start: start, Size: &pb.ArchiveSize{End: p.End, Bytes: uint64(scale * bytes)}}
		}
	}
	return nil
}

// sizes returns about how many bytes some parts have in the backup, and as the batches that the backup has read.
func (k *Backup) sizes(parts ...*part) (inChunks, inBatches float64) {
	for _, p := range parts {
		inChunks += k.shards[p.Shard].inChunks
		inBatches += k.shards[p.Shard].inBatches
	}
	return inChunks, inBatches
}

// logStart returns a part's start, or the beginning of its first batch if a trim has ended inside that batch.
func (k *Backup) logStart(ctx context.Context, p *part) (uint64, error) {
	if !shardOf(k.view, p.Shard).GetMirrored() {
		return p.Start, nil
	}
	first := k.shards[p.Shard].first
	if first.Key == "" { // the part has only holes
		return p.Start, nil
	}
	batches, err := first.read(ctx, k.bucket)
	for _, b := range batches {
		if uint64(b.End()) > p.Start {
			return min(p.Start, uint64(b.Base())), nil
		}
	}
	return p.Start, err
}
