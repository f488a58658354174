package backup

import (
	"context"
	"sync"

	"shardstream/broker/replication/archive/chunk"
	"shardstream/internal/bucket"
	"shardstream/internal/rpc"
	"shardstream/stream"
)

// This file writes chunks to the bucket: as loose objects of their own, or into packs (pack.go). Small chunks
// share a pack, so that a run over many quiet shards makes few requests.

const (
	// smallChunk is the uncompressed size below which a chunk shares its pack.
	smallChunk = 1 << 20
	// sharedBytes is the size at which a shared pack is complete.
	sharedBytes = 4 << 20
)

// packer writes the packs of one stream during a run.
type packer struct {
	*creator
	dir string

	mu      sync.Mutex
	set     *packSet
	copying int // the stream's parts whose copy has not ended
	// The other fields describe the open shared pack.
	entries []entry
	chunks  [][]byte
	loans   []rpc.Loan // hold the chunks
	size    int
}

// put stores an object with records.
func (c *creator) put(ctx context.Context, key string, content []byte) error {
	if err := c.bucket.Put(ctx, key, content); err != nil {
		return err
	}
	c.written.Store(&bucket.Object{Key: key, Size: int64(len(content))})
	c.progress.Bytes.Add(int64(len(content)))
	return nil
}

// store stores the batches of a part's offsets [from, to) as one chunk. k is nil if the part gets only loose chunks.
//
// Only a new chunk goes into a pack: one that follows all offsets in the bucket, and whose last record arrived after the last
// backup, give or take clockSlack. So a stream's packs have each shard's chunks in order, as a walk needs them, and become
// obsolete in the order in which they were written, as releasePacks assumes. Holes and repairs become loose chunks.
//
// A small chunk shares a pack only if it ends its part. A shared pack gets its number when it is complete, so a later chunk of
// the same shard could get a lower number.
func (c *creator) store(ctx context.Context, k *packer, p *part, from, to uint64, batches []stream.Batch) (err error) {
	var loan rpc.Loan // new memory for each chunk would cost more than the copy into it
	defer loan.Return()
	open, content := c.encode(&loan, p.Shard.Stream, from, to, batches)
	size := 0
	for _, b := range batches {
		size += b.UncompressedLen()
	}
	s := c.have.of(p)
	isNew := from >= max(s.held.end(), s.previous.End) && open.LastMs >= c.lastTime.Add(-clockSlack).UnixMilli()
	isLoose := k == nil || len(batches) == 0 || !isNew
	switch {
	case isLoose:
		err = c.put(ctx, p.dir(c.series)+open.Name(), content)
	case size < smallChunk && to >= p.End:
		err = k.share(ctx, p, open, content, &loan)
	default:
		err = k.write(ctx, describeSingle(p, open), content)
	}
	if err == nil {
		s.add(object{Object: bucket.Object{Size: int64(len(content))}, Chunk: open}, from, isLoose)
	}
	return err
}

func (k *packer) write(ctx context.Context, description string, content []byte) error {
	k.mu.Lock()
	number := k.set.Next
	k.set.Next, k.set.Numbers = number+1, k.set.Numbers.with(number, number+1)
	k.mu.Unlock()
	return k.put(ctx, k.dir+packName(number, k.lastTime.Format(nameLayout), k.runName, description), content)
}

// share adds a chunk to the open shared pack, which takes over the chunk's loan.
func (k *packer) share(ctx context.Context, p *part, c chunk.Chunk, content []byte, loan *rpc.Loan) error {
	k.mu.Lock()
	k.entries = append(k.entries, entry{
		Shard: p.Shard.Number, Era: p.Era, From: c.From, To: c.To, LastMs: c.LastMs,
		CRC: c.CRC, BatchBytes: c.BatchBytes, Size: uint32(len(content)), Codec: uint8(c.Codec),
	})
	k.chunks = append(k.chunks, content)
	k.loans = append(k.loans, *loan)
	*loan = rpc.Loan{}
	k.size += cap(content) + entrySize
	k.mu.Unlock()
	return k.flushIfComplete(ctx)
}

// endPart notes that the copy of one of the stream's parts has ended.
func (k *packer) endPart(ctx context.Context) error {
	k.mu.Lock()
	k.copying--
	k.mu.Unlock()
	return k.flushIfComplete(ctx)
}

func (k *packer) flushIfComplete(ctx context.Context) error {
	k.mu.Lock()
	entries, chunks, loans := k.entries, k.chunks, k.loans
	isComplete := len(entries) > 0 && (k.size >= sharedBytes || k.copying == 0)
	if isComplete {
		k.entries, k.size = nil, 0
		k.chunks, k.loans = nil, nil
	}
	k.mu.Unlock()
	if !isComplete {
		return nil
	}
	var loan rpc.Loan
	defer loan.Return()
	description, content := encodeShared(&loan, entries, chunks)
	for i := range loans {
		loans[i].Return()
	}
	return k.write(ctx, description, content)
}
