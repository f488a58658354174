package chunk

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"runtime"
	"sync"

	"github.com/klauspost/compress/zstd"

	"shardstream/stream"
)

// An object that is compressed whole has this layout. Integers are little-endian.
//
//	off size
//	  0    4  magic "SSZ1"
//	  4    4  CRC32C of the bytes from 8 on
//	  8    4  size of the unpacked frame
//	 12       one frame of zstd, with the Plain form of each batch
const (
	magic      = "SSZ1"
	headerSize = 12

	// maxUncompressed limits the size of the unpacked frame. A backup's chunk can have 16 MiB and one more batch.
	maxUncompressed = 32 << 20
	// minGain is the least share that compression must save to be worth the readers' time: one byte in minGain.
	minGain = 16
)

// Concurrency returns how many chunks a broker should compress or unpack at once. A chunk occupies a core for
// many milliseconds, and puts need the other cores.
func Concurrency() int { return max(1, runtime.GOMAXPROCS(0)/2) }

// The constructors fail only for wrong options. Chunks have their own decoder, so that no batch waits for a chunk.
var (
	decoder, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(Concurrency()), zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxMemory(maxUncompressed))
	encoders   = sync.Pool{New: func() any {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithEncoderCRC(false), zstd.WithWindowSize(1<<20))
		return e
	}}
)

// compress returns an object of less than limit bytes and the checksum of its unpacked frame, and reports
// whether there is such an object. It overwrites the capacity of space.
func compress(space []byte, batches []stream.Batch, limit int) (content []byte, sum uint32, ok bool) {
	var size, ciphertext int
	for _, b := range batches {
		if b.Encrypted() {
			size, ciphertext = size+len(b), ciphertext+len(b)-stream.BatchHeaderSize
		} else {
			size += b.UncompressedLen()
		}
	}
	if ciphertext >= limit || size > maxUncompressed {
		return nil, 0, false
	}
	// EncodeAll would create a channel, which tests in virtual time can't share.
	e, out := encoders.Get().(*zstd.Encoder), bytes.NewBuffer(append(space[:0], make([]byte, headerSize)...))
	defer encoders.Put(e)
	defer e.Reset(nil) // the pool must not keep the object
	e.ResetContentSize(out, int64(size))
	for _, b := range batches {
		plain, err := b.Plain()
		if err == nil {
			_, err = e.Write(plain)
		}
		if err != nil || out.Len() >= limit { // a batch that does not unpack must not stop its shard's uploads
			return nil, 0, false
		}
		sum = crc32.Update(sum, castagnoli, plain)
	}
	if e.Close() != nil || out.Len() >= limit {
		return nil, 0, false
	}
	return finish(out.Bytes(), uint32(size)), sum, true
}

// finish writes an object's header.
func finish(content []byte, size uint32) []byte {
	copy(content, magic)
	binary.LittleEndian.PutUint32(content[8:], size)
	binary.LittleEndian.PutUint32(content[4:], crc32.Checksum(content[8:], castagnoli))
	return content
}

// decompress returns the bytes of the batches in an object of either form. ok is false if it finds damage.
func decompress(content []byte) (_ []byte, ok bool) {
	if len(content) < headerSize || string(content[:len(magic)]) != magic {
		return content, true
	}
	size := binary.LittleEndian.Uint32(content[8:])
	if size > maxUncompressed || crc32.Checksum(content[8:], castagnoli) != binary.LittleEndian.Uint32(content[4:]) {
		return nil, false
	}
	out, err := decoder.DecodeAll(content[headerSize:], make([]byte, 0, size+stream.DecodeSlack))
	return out, err == nil && len(out) == int(size)
}
