package archive

import (
	"fmt"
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
	m, _ := NewImporter(t.Context(), a.cfg.Bucket, map[stream.ShardID]*pb.ShardArchive{id: shard})
	for o := range stream.Offset(batches) {
		b := plain.Compress(nil, stream.S2)
		b.Stamp(1, o, 1)
		m.Add(id, []stream.Batch{b})
	}
	testkit.Must(t, m.Finish(nil))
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

// TestImportHoldsOnlyAShareOfEachShard gives two of many shards more than their shares. The second ends in a hole.
func TestImportHoldsOnlyAShareOfEachShard(t *testing.T) {
	const shards, batches = 1000, 5
	a, all := &Archive{cfg: Config{Bucket: bucket.Dir(t.TempDir())}}, make(map[stream.ShardID]*pb.ShardArchive)
	for number := range uint32(shards) {
		all[stream.ShardID{Number: number}] = &pb.ShardArchive{Spans: []*pb.ArchiveSpan{{ClusterId: "c"}}}
	}
	whole, withHole := stream.ShardID{Number: 0}, stream.ShardID{Number: 1}
	all[whole].Spans[0].End, all[withHole].Spans[0].End = batches, batches+3
	m, _ := NewImporter(t.Context(), a.cfg.Bucket, all)
	for o := range stream.Offset(batches) {
		for _, id := range []stream.ShardID{whole, withHole} {
			b := stream.NewBatch(nil, id, [16]byte{}, [16]byte{}, 0).AppendRecord(stream.Record{Data: make([]byte, importBytes/shards/2)})
			stream.FinishBatch(b, 1)
			b.Stamp(1, o, 1)
			m.Add(id, []stream.Batch{b})
		}
	}
	testkit.Must(t, m.Finish(nil))
	for id, want := range map[stream.ShardID]string{whole: "0-2 2-4 4-5 ", withHole: "0-2 2-4 4-8 "} {
		got := ""
		testkit.Must(t, a.eachObject(t.Context(), dirOf("c", id, 0), 0, func(c object) (bool, error) {
			got += fmt.Sprintf("%d-%d ", c.From, c.To)
			return true, nil
		}))
		if got != want {
			t.Errorf("shard %s has the chunks %q, want %q", id, got, want)
		}
	}
}
