package recordlog

import (
	"runtime"
	"sync/atomic"

	"shardstream/broker/storage/recordlog/block"
	"shardstream/stream"
)

// This file decides whether a write to a segment or a shared file has blocks or plain batches, and lays it out.
// compress.go catches up on the plain ones.

// compression is a Log's state for blocks.
type compression struct {
	allowed   atomic.Bool  // see AllowBlocks
	isOffline atomic.Bool  // see Config.Offline; the final checkpoint sets it too
	pending   atomic.Int64 // the untried bytes of the replicas that want blocks, at the last round of the compressor
	rewriting semaphore    // held during compressSegment, because two copies of a segment would have the same name
	cores     semaphore    // has a place for each block that may be compressed at a time
}

// AllowBlocks lets the log write blocks and compact journal frames. From the next write on, releases without them refuse the directory.
func (l *Log) AllowBlocks() { l.compression.allowed.Store(true) }

// SetCompression sets whether the replica's batches may go into blocks. It starts as false, and is not durable.
func (r *Replica) SetCompression(on bool) { r.compresses.Store(on) }

func (r *Replica) wantsBlocks() bool { return r.compresses.Load() && r.log.compression.allowed.Load() }

// mayCompress reports whether a write should compress a replica's batches now. Compression yields to puts, unless
// those will soon fail for want of space.
func (l *Log) mayCompress(r *Replica) bool {
	switch {
	case !r.wantsBlocks():
		return false
	case l.IsLowOnSpace(), l.compression.isOffline.Load():
		return true
	}
	return l.cfg.HasSpareCPU() && !l.isFlushUrgent()
}

// skipAfterFailure is how many blocks of a write stay plain without an attempt, after one has saved too little.
const skipAfterFailure = 7

// encoded is consecutive batches as a file has them.
type encoded struct {
	bytes      []byte  // what encode was given, and then the items
	places     []place // one for each batch
	batchBytes uint32
	untried    uint32 // see segment.untried
}

// place is where a batch is.
type place struct {
	pos     int // of its item in encoded.bytes
	inBlock bool
}

// encode appends consecutive batches to dst, in blocks if compress is set and they shrink. It never appends more than their size.
// before is the size of the batches that precede them in their segment.
func (l *Log) encode(dst []byte, batches []stream.Batch, before uint32, compress bool) encoded {
	e := encoded{bytes: dst, places: make([]place, 0, len(batches))}
	// skip counts the groups that will stay plain without an attempt. They do not count as untried, so they cause no rewrite.
	skip := 0
	for len(batches) > 0 {
		// n is 0 if the first batch is encrypted or too large for a block.
		n := block.Fit(batches)
		group := batches[:max(n, 1)]
		batches = batches[len(group):]
		size := uint32(sizeOf(group))
		switch {
		case n == 0:
			e.addPlain(group)
		case !compress:
			e.untried += size
			e.addPlain(group)
		case skip > 0:
			skip--
			e.addPlain(group)
		case !l.addBlock(&e, group, before+e.batchBytes):
			e.addPlain(group)
			if size >= block.MaxBatchBytes/2 { // a short block says little about its successors
				skip = skipAfterFailure
			}
		}
		e.batchBytes += size
	}
	return e
}

func sizeOf(batches []stream.Batch) (size int64) {
	for _, b := range batches {
		size += int64(len(b))
	}
	return size
}

func (e *encoded) addPlain(batches []stream.Batch) {
	for _, b := range batches {
		e.places = append(e.places, place{pos: len(e.bytes)})
		e.bytes = append(e.bytes, b...)
	}
}

// addBlock appends the batches to e as one block. It reports false, and adds nothing, if they do not shrink enough.
func (l *Log) addBlock(e *encoded, batches []stream.Batch, before uint32) (ok bool) {
	l.compression.cores.Lock()
	defer l.compression.cores.Unlock()
	runtime.Gosched() // a write has many blocks, and puts must not wait for all of them
	pos := len(e.bytes)
	e.bytes, ok = block.Append(e.bytes, batches, before)
	if ok {
		for range batches {
			e.places = append(e.places, place{pos: pos, inBlock: true})
		}
	}
	return ok
}

// padded returns the bytes with zeros up to a whole page. Their capacity must have room for that.
func (e *encoded) padded() []byte {
	page := e.bytes[:roundUp(int64(len(e.bytes)))]
	clear(page[len(e.bytes):])
	return page
}

// extend adds batches to the description of a segment and to its index. e.bytes is at a position of the segment's file.
func (s *segment) extend(x *segIndex, batches []stream.Batch, e encoded, at int64) {
	for i, b := range batches {
		x.add(entryOf(b, at+int64(e.places[i].pos))) // of a block's batches, add takes only the first
	}
	last := batches[len(batches)-1]
	s.end, s.lastMs = last.End(), last.Arrival()
	s.bytes = at + int64(len(e.bytes))
	s.batchBytes += e.batchBytes
	s.untried += e.untried
}
