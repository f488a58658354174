package archive

import (
	"context"
	"slices"
	"sync"

	"shardstream/broker/replication/archive/chunk"
	"shardstream/stream"
)

// A size limit counts an archived stream's records with their size in chunks, even before their upload (limit_size.go). This
// file learns that size by compressing the waiting records into trial chunks, of which it keeps only the sizes.

// An incomplete trial chunk is compressed again only after it has grown by 1/regrowth of its size, which bounds the CPU time.
const regrowth = 4

// PendingChunks remembers how well a shard's records that await their upload compress. The zero value is empty.
// It is valid until the shard's next recovery.
type PendingChunks struct {
	mu     sync.Mutex
	chunks []pendingChunk // by offset; only the last one can be incomplete
}

type pendingChunk struct {
	from, to              stream.Offset
	logBytes, objectBytes uint64
	isComplete            bool
}

// pendingBytes returns the size that the log's newest logBytes will have in the archive. The records from the offset start on
// await their upload. Bytes after the last trial chunk count with that chunk's ratio, or not at all after an error. The other
// bytes count with the ratios of their own trial chunks, from the newest backwards.
func (a *Archive) pendingBytes(ctx context.Context, s Shard, p *PendingChunks, start stream.Offset, logBytes uint64) (uint64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.chunks = slices.DeleteFunc(p.chunks, func(c pendingChunk) bool { return c.to <= start })
	err := a.extendPending(ctx, s, p, start)
	if len(p.chunks) == 0 {
		return 0, err
	}
	last := p.chunks[len(p.chunks)-1]
	newer, bytes := min(logBytes, uint64(s.Log.BytesFrom(last.to))), uint64(0)
	if err == nil {
		bytes = newer * last.objectBytes / last.logBytes
	}
	left := logBytes - newer
	for _, c := range slices.Backward(p.chunks) {
		n := min(left, c.logBytes)
		bytes += n * c.objectBytes / c.logBytes
		left -= n
	}
	return bytes, err
}

// extendPending compresses the records that p does not describe yet.
func (a *Archive) extendPending(ctx context.Context, s Shard, p *PendingChunks, start stream.Offset) error {
	for {
		kept, from := p.chunks, start
		if n := len(kept); n > 0 {
			switch last := kept[n-1]; {
			case last.isComplete:
				from = last.to
			case uint64(s.Log.BytesFrom(last.to)) <= last.logBytes/regrowth:
				return nil
			default:
				kept, from = kept[:n-1], max(start, last.from)
			}
		}
		c, err := a.tryChunk(ctx, s, from)
		if err != nil || c.logBytes == 0 {
			return err
		}
		p.chunks = append(kept, c)
		if !c.isComplete {
			return nil
		}
	}
}

// tryChunk encodes the chunk that would begin at an offset, and returns its sizes.
func (a *Archive) tryChunk(ctx context.Context, s Shard, from stream.Offset) (pendingChunk, error) {
	select {
	case a.encoding <- struct{}{}: // it also limits the memory for the batches
		defer func() { <-a.encoding }()
	case <-ctx.Done():
		return pendingChunk{}, ctx.Err()
	}
	r, err := s.readChunk(ctx, from, a.cfg.ChunkBytes)
	if err != nil || len(r.Batches) == 0 {
		return pendingChunk{}, err
	}
	to := r.Batches[len(r.Batches)-1].End()
	_, content := chunk.Encode(uint64(from), uint64(to), r.Batches, true)
	c := pendingChunk{from: from, to: to, objectBytes: uint64(len(content)), isComplete: to < r.HighWatermark}
	for _, b := range r.Batches {
		c.logBytes += uint64(len(b))
	}
	return c, nil
}
