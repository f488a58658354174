package streamrestore

import (
	"cmp"
	"context"
	"crypto/cipher"
	"slices"
	"uuid"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A new batch ends at one of these limits, as those of a mirror do. A larger record gets a batch of its own.
const (
	maxBatchRecords = 500
	maxBatchBytes   = 1 << 20
)

// plainAfterFailure is how many batches stay uncompressed, without an attempt, after one that compression did not shrink. For
// incompressible records, the attempts would take a third of the CPU time.
const plainAfterFailure = 15

// A batcher turns the backup's batches into batches for the new stream, which have the origin of each record. Each record keeps
// its data key, or stays unencrypted. Encrypted records must be encrypted again, because the cipher authenticates the stream's
// id and the origins.
//
// A batcher keeps no record between two calls of convert, so the memory of a restore does not grow with the number of shards.
type batcher struct {
	settings *pb.Stream
	openKey  func(ctx context.Context, id uint32) (cipher.AEAD, error)
	emit     func(stream.Batch) error

	shard   stream.ShardID // the new one
	base    stream.Offset  // of the next batch
	dataKey uint32         // of the waiting records
	origins []stream.Origin
	records []stream.Record // the waiting ones, in the memory of their stored batches
	size    int             // of those records in a batch

	compressed []byte // reused memory
	leftPlain  int    // the batches that follow without an attempt to compress them
}

// convert emits consecutive records of a shard as batches for its copy in the stream with an id.
func (w *batcher) convert(ctx context.Context, s *shard, excerpts []excerpt, id stream.StreamID) error {
	w.shard, w.base = stream.ShardID{Stream: id, Number: s.meta.Number}, stream.Offset(s.newOffset(excerpts[0].from))
	defer w.reset() // an error may leave records
	for _, e := range excerpts {
		if err := w.add(ctx, e, metadata.CreatedSecond(s.meta)); err != nil {
			return err
		}
	}
	return w.flush(ctx)
}

func (w *batcher) add(ctx context.Context, e excerpt, createdS int64) error {
	dataKey := e.batch.DataKey()
	b, err := w.open(ctx, e.batch)
	if err != nil {
		return err
	}
	for o, r := range b.Records() {
		if uint64(o) < e.from || uint64(o) >= e.to {
			continue
		}
		isFull := len(w.origins) == maxBatchRecords || w.size+len(r.Data) > maxBatchBytes
		if isFull || dataKey != w.dataKey {
			if err := w.flush(ctx); err != nil {
				return err
			}
		}
		origin := b.Origin(o)
		// A sequence number contains the creation time of the shard. A record that has no such time in its origin gets that of
		// its shard in the backup, so that it keeps its sequence number.
		origin.Created = cmp.Or(origin.Created, createdS)
		r.Ordinal = uint16(len(w.origins))
		w.dataKey, w.origins, w.records = dataKey, append(w.origins, origin), append(w.records, r)
		w.size += stream.RecordHeaderSize + len(r.PartitionKey) + len(r.Data)
	}
	return nil
}

// open returns a batch decrypted and decompressed.
func (w *batcher) open(ctx context.Context, b stream.Batch) (stream.Batch, error) {
	if b.Encrypted() {
		key, err := w.openKey(ctx, b.DataKey())
		if err != nil {
			return nil, err
		}
		if b, err = b.Decrypt(nil, key); err != nil {
			return nil, err
		}
	}
	if !b.Compressed() {
		return b, nil
	}
	return b.Decompress(nil)
}

// reset drops the waiting records.
func (w *batcher) reset() {
	clear(w.records)
	w.origins, w.records, w.size = w.origins[:0], w.records[:0], 0
}

// flush emits the waiting records, if there are any.
func (w *batcher) flush(ctx context.Context) error {
	count := len(w.origins)
	if count == 0 {
		return nil
	}
	b := stream.NewMirroredBatch(w.shard, uuid.New(), w.base, w.origins, w.size)
	for _, r := range w.records {
		b = b.AppendRecord(r)
	}
	stream.FinishBatch(b, count)
	w.base += stream.Offset(count)
	w.reset()

	b = w.compress(b)
	if w.dataKey != 0 {
		key, err := w.openKey(ctx, w.dataKey)
		if err != nil {
			return err
		}
		b = b.EncryptCopy(key, w.dataKey)
	}
	return w.emit(b)
}

// compress returns a batch compressed as the stream's settings say, if that saves space.
func (w *batcher) compress(b stream.Batch) stream.Batch {
	codec := metadata.CodecOf(w.settings, pb.Compression_COMPRESSION_DEFAULT, w.dataKey != 0)
	if codec == stream.NoCodec {
		return b
	}
	if w.leftPlain > 0 {
		w.leftPlain--
		return b
	}
	w.compressed = slices.Grow(w.compressed, b.CompressSpace())
	if smaller := b.Compress(w.compressed, codec); smaller.Compressed() {
		return slices.Clone(smaller)
	}
	if w.settings.MaxBytes == 0 { // with a size limit, try each batch, because skipped ones would count at their full size
		w.leftPlain = plainAfterFailure
	}
	return b
}
