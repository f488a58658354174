package recordlog

import (
	"sync/atomic"
	"time"

	"shardstream/broker/storage/recordlog/block"
	"shardstream/stream"
)

// A follower that catches up writes each batch twice, and the journal's copy would be the larger one by far. So on a slow
// volume, the writer stores runs of a replica's batches as blocks. The directory still has an entry for each batch.

const (
	// minRun is the least bytes of consecutive batches that the journal tries to compress.
	minRun = 8 << 10
	// A volume that transfers less than slowRate bytes per second is slower than the compression. Only writes of at least
	// measuredWrite bytes show that rate.
	slowRate      = 100e6
	measuredWrite = 32 << 10
	// maxSavedPercent limits the estimated savings. CatchUpSlice enlarges a slice by that estimate, so a slice that does not
	// compress after all writes at most four times the admitted bytes.
	maxSavedPercent = 75
	// meteredBytes is how many bytes each estimate of the rate and of the savings covers.
	meteredBytes = 256 << 10
)

// catchUpMeter estimates whether blocks speed up a catch-up, and by how much. The fields that are not atomic belong to the writer.
type catchUpMeter struct {
	slices       atomic.Int32 // admitted, and not yet durable
	admitted     atomic.Int64 // bytes of the current sample
	saved        int64        // by blocks, in that sample
	savedPercent atomic.Int32 // in the last sample

	written  int // bytes of the current sample of writes
	transfer time.Duration
	isSlow   bool // in the last sample
}

// storedPercent returns how much the journal writes for 100 bytes of a catch-up.
func (m *catchUpMeter) storedPercent() int { return 100 - int(m.savedPercent.Load()) }

// noteSaved adds the bytes that blocks have saved in one frame, and updates savedPercent when the sample is complete.
func (m *catchUpMeter) noteSaved(bytes int) {
	m.saved += int64(bytes)
	if m.admitted.Load() >= meteredBytes {
		m.savedPercent.Store(int32(min(100*m.saved/m.admitted.Swap(0), maxSavedPercent)))
		m.saved = 0
	}
}

// noteWrite adds a journal write to the sample, and updates isSlow when the sample is complete. transfer is the write's
// duration without the volume's latency.
func (m *catchUpMeter) noteWrite(bytes int, transfer time.Duration) {
	if bytes < measuredWrite {
		return
	}
	m.written += bytes
	m.transfer += transfer
	if m.written >= meteredBytes {
		m.isSlow = float64(m.written) < slowRate*m.transfer.Seconds()
		m.written, m.transfer = 0, 0
	}
}

// compress compresses the writer's next frame if a catch-up is running, the volume is slow, and the node has spare CPU time.
// Other frames stay plain, because compression would delay every put.
func (j *journal) compress(f *frameBuf) {
	switch m := &j.catchUp; {
	case f.payload == 0:
	case j.log.cfg.journalBlocks:
		f.compress(1)
	case m.slices.Load() == 0:
	case m.isSlow && j.log.cfg.HasSpareCPU():
		m.noteSaved(f.compress(minRun))
	default:
		m.noteSaved(0)
	}
}

// compress lays out the payload again, with blocks for the runs that have at least minBytes and shrink.
func (f *frameBuf) compress(minBytes int64) (saved int) {
	payload := f.buf[frameRoom:frameRoom] // it only shrinks, and the ops have the batches
	var run []stream.Batch
	for ops := f.ops; len(ops) > 0; {
		run = appendRun(run[:0], ops)
		n := max(len(run), 1)
		if sizeOf(run) < minBytes {
			run = run[:0]
		}
		payload = appendPayload(payload, ops[:n], run)
		ops = ops[n:]
	}
	saved, f.payload = f.payload-len(payload), len(payload)
	return saved
}

// appendRun appends the batches of the first ops, as far as they could form one block.
func appendRun(run []stream.Batch, ops []op) []stream.Batch {
	r, next, size := ops[0].r, ops[0].base, 0
	if ops[0].typ != entryAppend || !r.wantsBlocks() {
		return run
	}
	for i := range ops {
		o := &ops[i]
		if o.typ != entryAppend || o.r != r || o.base != next || size > block.MaxBatchBytes {
			break
		}
		run = append(run, o.batch)
		next, size = o.end, size+len(o.batch)
	}
	return run[:block.Fit(run)]
}

// appendPayload appends the batches of ops, and notes where they are. run has these batches if they should form a block.
func appendPayload(payload []byte, ops []op, run []stream.Batch) []byte {
	pos, isBlock := len(payload), false
	if len(run) > 0 {
		payload, isBlock = block.Append(payload, run, 0)
	}
	for i := range ops {
		o := &ops[i]
		if isBlock {
			o.pos, o.blockLen = pos, len(payload)-pos
		} else {
			o.pos = len(payload)
			payload = append(payload, o.batch...)
		}
	}
	return payload
}

// An unpacker finds the batches of directory entries. It keeps the last block, because consecutive entries share it.
type unpacker struct {
	at      itemPlace
	batches []stream.Batch
}

// itemPlace is where a plain batch or a block is in the journal.
type itemPlace struct {
	file uint64
	pos  int64
}

// batch returns the verified batch of an Append entry. read returns the e.storedLen bytes at the place.
func (u *unpacker) batch(e *entry, at itemPlace, read func() []byte) (stream.Batch, error) {
	if e.blockLen == 0 {
		return checkEntry(read(), e)
	}
	if u.batches == nil || u.at != at {
		b, err := block.Check(read())
		if err != nil {
			return nil, err
		}
		u.at = at
		if u.batches, err = b.Decompress(nil, make([]byte, b.DecompressSpace())); err != nil {
			return nil, err
		}
	}
	for _, b := range u.batches {
		if b.Base() == e.base {
			return checkEntry(b, e)
		}
	}
	return nil, stream.Errorf(stream.Corrupt, "recordlog", "a block lacks the batch of a directory entry")
}
