package records

import (
	"bytes"
	"sync/atomic"

	"shardstream/gateway/transport"
	"shardstream/stream"
)

// This file prepares the batches of a round, which sends the records of one or more puts to the shard leaders. It merges,
// compresses and encrypts them. An attempt to compress that gains too little is a miss, after which the stream pauses.

// Smaller batches than these, in bytes, rarely gain enough.
const minS2Batch, minZstdBatch = 1024, 256

// maxDoublings limits the pause of a stream whose batches keep missing. The gateway still tries one byte in 64.
const maxDoublings = 6

// attempts remembers which streams have not compressed lately. Of two streams with the same slot, the
// later miss wins. A race only changes when a stream tries again.
type attempts [4096]struct {
	stream atomic.Uint64 // the id of the stream that has missed, or 0
	misses atomic.Int64  // in a row
	pause  atomic.Int64  // in bytes, so that small batches don't spoil the gain of large ones
}

// isDue reports whether to try a codec on a stream's next batch.
func (a *attempts) isDue(id uint64, codec stream.Codec, size int) bool {
	isTooSmall := size < minZstdBatch || (codec == stream.S2 && size < minS2Batch)
	if codec == stream.NoCodec || isTooSmall {
		return false
	}
	s := &a[id%uint64(len(a))]
	return s.stream.Load() != id || s.pause.Add(-int64(size)) < 0
}

// note records the outcome of an attempt on a batch of size bytes. After the first miss in a row, the stream does not pause.
// After the next misses, it skips 1, 3, 7 and so on up to 63 times the size of the batch.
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
	// The pauses add up, because concurrent rounds can each try a batch.
	s.pause.Store(max(0, s.pause.Load()) + int64(size)<<min(s.misses.Add(1)-1, maxDoublings) - int64(size))
}

// An encoder turns the plain batches of a round into those to store. The zero value is ready for use.
type encoder struct {
	sections           []stream.Batch
	merged, compressed []byte // pooled
}

func (e *encoder) release() {
	transport.PutBuffer(e.merged)
	transport.PutBuffer(e.compressed)
}

// reserve returns a pooled buffer with room for size bytes, which replaces old.
func reserve(old []byte, size int) []byte {
	if cap(old) >= size {
		return old
	}
	transport.PutBuffer(old)
	return transport.GetBuffer(size)
}

// merge returns one plain batch with the records of all groups. It is valid until the next call.
func (e *encoder) merge(groups []*putGroup) stream.Batch {
	if len(groups) == 1 {
		return groups[0].batch
	}
	e.sections = e.sections[:0]
	size := 0
	for _, g := range groups {
		e.sections = append(e.sections, g.batch)
		size += len(g.batch)
	}
	e.merged = reserve(e.merged, size)
	return stream.Merge(e.merged, e.sections)
}

// seal compresses a batch if that gains, and encrypts it, with the settings of p. The result is in new memory, because an
// in-process broker keeps it.
func (e *encoder) seal(b stream.Batch, p *put) stream.Batch {
	if id, size := uint64(b.Shard().Stream), len(b); p.shared.attempts.isDue(id, p.codec, size) {
		e.compressed = reserve(e.compressed, b.CompressSpace())
		b = b.Compress(e.compressed, p.codec)
		p.shared.attempts.note(id, size, b.Compressed())
	}
	if p.key != nil {
		return b.EncryptCopy(p.key, p.keyID)
	}
	return bytes.Clone(b)
}
