package backup

import (
	"sync"

	"shardstream/broker/replication/archive/chunk"
	"shardstream/internal/rpc"
	"shardstream/stream"
)

const (
	// tellingBytes is the size from which a chunk tells whether its stream compresses. Smaller chunks are always tried.
	tellingBytes = 32 << 10
	// worthwhileGain is the least share that an attempt must save to count as a success: one byte in worthwhileGain.
	worthwhileGain = 8
	// maxSkipped is the most chunks in a row that a run does not try to compress.
	maxSkipped = 31
)

// backoff spares a run most attempts to compress a stream that does not compress, which would take half of its CPU time. After
// each failed attempt in a row, it skips more chunks: 1, 3, 7, and so on up to maxSkipped. A success resets it.
type backoff struct {
	mu    sync.Mutex
	pause int // the chunks to skip after the last attempt
	left  int // of those
}

// skips reports whether the next chunk stays uncompressed.
func (b *backoff) skips() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.left = max(b.left-1, -1)
	return b.left >= 0
}

func (b *backoff) noteAttempt(compressed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pause = min(2*b.pause+1, maxSkipped)
	if compressed {
		b.pause = 0
	}
	b.left = b.pause
}

// encode returns the chunk for a stream's batches at the offsets [from, to), and its content, which the loan holds.
func (c *creator) encode(loan *rpc.Loan, id stream.StreamID, from, to uint64, batches []stream.Batch) (chunk.Chunk, []byte) {
	size := 0
	for _, b := range batches {
		size += len(b)
	}
	if size < tellingBytes {
		return chunk.EncodeInto(loan.Take, from, to, batches, true)
	}
	found, _ := c.backoffs.LoadOrStore(id, new(backoff))
	b := found.(*backoff)
	if b.skips() {
		return chunk.EncodeInto(loan.Take, from, to, batches, false)
	}
	open, content := chunk.EncodeInto(loan.Take, from, to, batches, true)
	b.noteAttempt(len(content) <= size-size/worthwhileGain)
	return open, content
}
