package archive

import (
	"context"
	"errors"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file measures a shard for its stream's size limit. Chunks compress much better than single batches. So the
// records of an archived stream count with the size of their chunks wherever they are stored: also before their
// upload, and after a restore has written them to the log.

// LimitBytes returns the size of a shard's visible records without their origins. A caller raises the shard's Cutoff or
// Trimmed to learn what a trim would leave. The result is a lower bound, also after an error. It omits a partly visible
// batch or chunk, and loads no chunk.
func (a *Archive) LimitBytes(ctx context.Context, s Shard, origins Origins, pending *PendingChunks) (uint64, error) {
	sh := a.shardOf(s.Key().Shard)
	local, localErr := a.logBytes(ctx, s, sh, origins, pending)
	archived, archiveErr := a.chunkBytes(ctx, s, sh, origins)
	return local + archived, errors.Join(localErr, archiveErr)
}

// logBytes measures the visible records of the log that chunkBytes does not count. It scales their size to what they have in
// chunks: by the size from before a restore, if there is one, or else by compressing them if the stream is archived.
func (a *Archive) logBytes(ctx context.Context, s Shard, sh *pb.Shard, origins Origins, pending *PendingChunks) (uint64, error) {
	from, err := s.Replica.FindTime(s.Cutoff, s.Cutoff)
	if err != nil {
		return 0, err
	}
	unarchived := max(s.Log.Start(), stream.Offset(archivedSize(sh).GetEnd()))
	from = max(from, s.Trimmed, unarchived)
	if sh.GetMirrored() {
		// Compression and encryption hide how a batch's size is divided among its records. BytesFrom omits an unreadable batch too.
		if first, _ := s.Log.Read(from, s.Log.End(), 1); len(first) > 0 && first[0].Base() < from {
			from = first[0].End()
		}
	}
	bytes := uint64(s.Log.BytesFrom(from))
	end := s.Log.End() // in this order, a concurrent append can only lower the result
	if metadata.RestoredSize(sh) != nil {
		bytes = min(bytes, restoredSizeFrom(sh, uint64(from)).GetBytes())
	} else if bytes > 0 && a.Uploads(a.control.Meta.State().Stream(sh.GetStreamId())) {
		bytes, err = a.pendingBytes(ctx, s, pending, unarchived, bytes)
	}
	return origins.subtractFrom(bytes, sh, uint64(from), uint64(end)), err
}

// restoredSizeFrom returns the share of metadata.RestoredSize that belongs to the records from an offset on, or nil.
func restoredSizeFrom(sh *pb.Shard, from uint64) *pb.ArchiveSize {
	size := metadata.RestoredSize(sh)
	if from >= size.GetEnd() {
		return nil
	}
	share := min(1, float64(size.End-from)/float64(size.End-sh.Archive.Start))
	return &pb.ArchiveSize{End: size.End, Bytes: uint64(share * float64(size.Bytes))}
}

// chunkBytes measures the chunks whose records are all visible. It takes the size of the whole archive from the metadata, and
// subtracts the older chunks, which it lists.
func (a *Archive) chunkBytes(ctx context.Context, s Shard, sh *pb.Shard, origins Origins) (uint64, error) {
	size, from := archivedSize(sh), uint64(s.Trimmed)
	if size.GetBytes() == 0 || s.Cutoff > metadata.ArchivedMs(sh) || from >= size.End {
		return 0, nil
	}
	if err := a.usable(); err != nil {
		return 0, err
	}
	// Only a restore leaves FirstMs unknown. It has turned the visible part of the oldest chunk into a whole chunk. Raising
	// from omits that chunk, as LimitBytes omits any partly visible one.
	if sh.Archive.FirstMs == 0 && sh.Archive.Start > 0 {
		from = max(from, sh.Archive.Start+1)
	}
	older, from, err := a.bytesBefore(ctx, sh, from, s.Cutoff)
	if err != nil {
		return 0, err
	}
	return origins.subtractFrom(size.Bytes-min(size.Bytes, older), sh, from, size.End), nil
}

// bytesBefore adds up the chunks from the archive's start on that begin before an offset or an arrival time. It also
// returns the offset after those chunks.
func (a *Archive) bytesBefore(ctx context.Context, sh *pb.Shard, from uint64, ms int64) (bytes, end uint64, _ error) {
	o := sh.Archive.Start
	for (ms > sh.Archive.FirstMs || o < from) && o < metadata.ArchivedEnd(sh) {
		span, _ := spanAt(sh, o)
		chunks, sizes, err := a.listSizes(ctx, dirOf(span.ClusterId, metadata.ShardID(sh), span.Era), o)
		if err != nil {
			return 0, 0, err
		}
		if len(chunks) == 0 {
			if !isGivenUp(sh, o, span.End) {
				return 0, 0, errUnlisted
			}
			o = span.End
		}
		for _, c := range chunks {
			if !isGivenUp(sh, o, c.From) {
				return 0, 0, errUnlisted
			}
			if c.firstMs >= ms && o >= from {
				return bytes, o, nil
			}
			bytes, o = bytes+uint64(sizes[c.key]), min(c.To, span.End)
		}
	}
	return bytes, o, nil
}

// errUnlisted keeps missing chunks from counting as newer records, for which a size limit would trim intact ones.
var errUnlisted = errors.New("the archive does not list all its chunks")
