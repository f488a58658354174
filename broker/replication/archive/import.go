package archive

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// importBytes is the memory for the incomplete chunks of an Importer. Its shards get equal shares.
	importBytes = 64 << 20
	// importUploads is how many chunks an Importer compresses and stores at once.
	importUploads = 8
)

// WriteMarker stores the marker of the archive of a cluster that is being restored.
func WriteMarker(ctx context.Context, b bucket.Bucket, cluster *pb.ClusterInfo) error {
	return b.Put(ctx, markerOf(cluster), []byte(markerText))
}

// An Importer stores the chunks of the shards that are being restored. It fills all shards side by side, so with many
// shards, it stores smaller chunks. Calls for different shards can run at once.
type Importer struct {
	shards  map[stream.ShardID]*importedShard
	share   int // of importBytes
	uploads *errgroup.Group
	put     func(key string, content []byte) error
}

// importedShard has the incomplete chunk of a shard, which begins at the offset from.
type importedShard struct {
	dir       string
	from, end uint64
	batches   []stream.Batch
	size      int // of the batches, uncompressed
}

// NewImporter returns an Importer for shards with one span each, and a context that ends if an upload fails.
// The caller must call Finish.
func NewImporter(ctx context.Context, b bucket.Bucket, shards map[stream.ShardID]*pb.ShardArchive) (*Importer, context.Context) {
	uploads, ctx := errgroup.WithContext(ctx)
	uploads.SetLimit(importUploads)
	m := &Importer{shards: make(map[stream.ShardID]*importedShard), share: importBytes / max(1, len(shards)), uploads: uploads}
	m.put = func(key string, content []byte) error { return b.Put(ctx, key, content) }
	for id, a := range shards {
		span := a.Spans[0]
		m.shards[id] = &importedShard{dir: dirOf(span.ClusterId, id, span.Era), from: a.Start, end: span.End}
	}
	return m, ctx
}

// Add takes the next batches of a shard. It keeps only copies, because a batch can be a small part of a large buffer.
func (m *Importer) Add(id stream.ShardID, batches []stream.Batch) {
	s := m.shards[id]
	for _, b := range batches {
		if s.size > 0 && s.size+b.UncompressedLen() > defaultChunkBytes {
			m.store(s, s.reached())
		}
		s.batches = append(s.batches, slices.Clone(b))
		s.size += b.UncompressedLen()
	}
	if s.size > m.share {
		m.store(s, s.reached())
	}
}

func (s *importedShard) reached() uint64 { return uint64(s.batches[len(s.batches)-1].End()) }

// store begins the upload of a shard's incomplete chunk, which ends at an offset.
func (m *Importer) store(s *importedShard, to uint64) {
	from, batches := s.from, s.batches
	s.from = to
	s.batches, s.size = nil, 0
	m.uploads.Go(func() error { return m.put(encode(s.dir, from, to, batches, true)) })
}

// Finish stores the last chunks, unless the caller has failed with err. It waits for all uploads, and returns the first error.
func (m *Importer) Finish(err error) error {
	for _, s := range m.shards {
		if err == nil && s.from < s.end {
			m.store(s, s.end) // the shard may end in a hole
		}
	}
	return cmp.Or(m.uploads.Wait(), err)
}
