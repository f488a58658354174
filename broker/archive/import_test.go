package archive

import (
	"testing"

	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/testkit"
)

// TestChunksAndCacheCountUnpackedBytes imports zeros, which need almost no bytes in the bucket.
func TestChunksAndCacheCountUnpackedBytes(t *testing.T) {
	const batches = 3
	a, id := &Archive{cfg: Config{Bucket: bucket.Dir(t.TempDir())}}, stream.ShardID{}
	plain := stream.NewBatch(nil, id, [16]byte{}, [16]byte{}, 0).AppendRecord(stream.Record{Data: make([]byte, defaultChunkBytes/batches)})
	stream.FinishBatch(plain, 1)
	shard := &pb.ShardArchive{Spans: []*pb.ArchiveSpan{{ClusterId: "c", End: batches}}}
	testkit.Must(t, Import(t.Context(), a.cfg.Bucket, id, shard, func(f func(stream.Batch) error) error {
		for o := range stream.Offset(batches) {
			b := plain.Compress(nil, stream.S2)
			b.Stamp(1, o, 1)
			testkit.Must(t, f(b))
		}
		return nil
	}))
	total := 0
	testkit.Must(t, a.eachObject(t.Context(), dirOf("c", id, 0), 0, func(c object) (bool, error) {
		var e entry
		size, err := a.loadOf(c).fill(t.Context(), &e)
		if total += e.bytes; size < int64(e.bytes) || size > defaultChunkBytes {
			t.Errorf("%s has %d bytes, and the cache counts %d", c.key, e.bytes, size)
		}
		return true, err
	}))
	if total != batches*len(plain) || a.downloaded.Load() > int64(total/100) {
		t.Errorf("%d bytes unpack to %d", a.downloaded.Load(), total)
	}
}
