package records

import (
	"bytes"
	"sync/atomic"

	"shardstream/gateway/transport"
	"shardstream/stream"
)

// Smaller batches than these, in bytes, rarely gain enough.
const minS2Batch, minZstdBatch = 1024, 256

// maxDoublings limits the pause of a stream that does not compress. It still tries one byte in 64.
const maxDoublings = 6

// attempts remembers which streams have not compressed lately. Of two streams with the same slot, the
// later miss wins. A race only changes when a stream tries again.
type attempts [4096]struct {
	stream atomic.Uint64
	misses atomic.Int64 // in a row
	pause  atomic.Int64 // in bytes, so that small batches don't spoil the gain of large ones
}

// isDue reports whether to try a codec on a stream's next batch.
func (a *attempts) isDue(id uint64, codec stream.Codec, size int) bool {
	if codec == stream.NoCodec || size < minZstdBatch || codec == stream.S2 && size < minS2Batch {
		return false
	}
	s := &a[id%uint64(len(a))]
	return s.stream.Load() != id || s.pause.Add(-int64(size)) < 0
}

// note records the outcome of an attempt.
func (a *attempts) note(id uint64, size int, gained bool) {
	s := &a[id%uint64(len(a))]
	if gained {
		s.stream.CompareAndSwap(id, 0)
		return
	}
	if s.stream.Swap(id) != id {
		s.misses.Store(0)
		s.pause.Store(0)
	}
	// The pauses add up, because one put can try hundreds of batches.
	s.pause.Store(max(0, s.pause.Load()) + int64(size)<<min(s.misses.Add(1)-1, maxDoublings) - int64(size))
}

// chooseCompression marks the groups to compress. It returns a pooled buffer for their plain batches, or nil.
func (p *put) chooseCompression(id uint64, codec stream.Codec) []byte {
	size := 0
	for i := range p.groups {
		g := &p.groups[i]
		if g.compresses = p.shared.attempts.isDue(id, codec, g.size); g.compresses {
			size += g.size + decodeSlack
		}
	}
	if size == 0 {
		return nil
	}
	return transport.GetBuffer(size)[:size]
}

// compress returns the batch to store for a plain batch, in new memory.
func (p *put) compress(plain stream.Batch, codec stream.Codec) stream.Batch {
	space := transport.GetBuffer(plain.CompressSpace())
	defer transport.PutBuffer(space)
	b := plain.Compress(space, codec)
	p.shared.attempts.note(uint64(b.Shard().Stream), len(plain), b.Compressed())
	if p.key != nil {
		return b.EncryptCopy(p.key, p.keyID)
	}
	return bytes.Clone(b)
}
