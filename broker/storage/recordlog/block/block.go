// Package block defines how the record log compresses consecutive batches of a shard together.
//
// With random partition keys, a batch has one or two records, which do not compress by themselves. A block has up to
// 64 KiB of batches, and returns them byte for byte. Integers are little-endian.
//
//	off size
//	  0    4  magic "SSK1"
//	  4    4  length of the whole block, header included, bytes
//	  8    4  CRC32C of bytes 12..length
//	 12    4  shard number
//	 16    8  stream id
//	 24    8  base offset of the first batch
//	 32    8  end offset of the last batch
//	 40    8  arrival time of the first batch, Unix ms
//	 48    8  arrival time of the last batch, Unix ms
//	 56    4  size of the batches, bytes
//	 60    4  size of the batches before the block in its segment, bytes
//	 64       one frame of zstd with the batches, back to back
package block

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"

	"shardstream/stream"
)

const (
	Magic      = "SSK1"
	HeaderSize = 64

	// MaxBatchBytes limits the batches of one block. That is what a read of one record decompresses, and what one
	// corrupt byte loses.
	MaxBatchBytes = 64 << 10

	// A block must save one byte in minGain to be worth its readers' time.
	minGain = 8
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	le         = binary.LittleEndian
)

// Block is an encoded block. Its accessors need only the header, and can be trusted after Check.
type Block []byte

func (b Block) Len() int            { return int(le.Uint32(b[4:])) }
func (b Block) Base() stream.Offset { return stream.Offset(le.Uint64(b[24:])) }
func (b Block) End() stream.Offset  { return stream.Offset(le.Uint64(b[32:])) }
func (b Block) FirstMs() int64      { return int64(le.Uint64(b[40:])) }
func (b Block) LastMs() int64       { return int64(le.Uint64(b[48:])) }
func (b Block) BatchBytes() int     { return int(le.Uint32(b[56:])) }

// BytesBefore returns the size of the batches that precede the block in its segment.
func (b Block) BytesBefore() int64 { return int64(le.Uint32(b[60:])) }

func (b Block) Shard() stream.ShardID {
	return stream.ShardID{Stream: stream.StreamID(le.Uint64(b[16:])), Number: le.Uint32(b[12:])}
}

// Fit returns how many of the first batches go into one block. An encrypted batch goes into none, because it would not shrink.
func Fit(batches []stream.Batch) (n int) {
	size := 0
	for _, b := range batches {
		size += len(b)
		if b.Encrypted() || size > MaxBatchBytes {
			break
		}
		n++
	}
	return n
}

// scratch is the memory of one call of Append.
type scratch struct {
	plain, restored [MaxBatchBytes + stream.DecodeSlack]byte
	frame           []byte
}

var scratches = sync.Pool{New: func() any { return new(scratch) }}

// Append appends the block of consecutive batches that Fit. If the block would save too little, it returns dst and false.
func Append(dst []byte, batches []stream.Batch, bytesBefore uint32) (_ []byte, ok bool) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	plain := s.plain[:0]
	for _, b := range batches {
		plain = append(plain, b...)
	}
	s.frame = stream.Zstd.Encode(s.frame[:0], plain)
	if HeaderSize+len(s.frame) > len(plain)-len(plain)/minGain {
		return dst, false
	}
	// All replicas compress the same batches, so a fault of the encoder would destroy every copy.
	restored := s.restored[:len(plain)]
	if stream.Zstd.Decode(restored, s.frame) != nil || !bytes.Equal(restored, plain) {
		return dst, false
	}

	first, last, start := batches[0], batches[len(batches)-1], len(dst)
	dst = append(dst, Magic...)
	dst = le.AppendUint32(dst, uint32(HeaderSize+len(s.frame)))
	dst = le.AppendUint32(dst, 0)
	dst = le.AppendUint32(dst, first.Shard().Number)
	dst = le.AppendUint64(dst, uint64(first.Shard().Stream))
	dst = le.AppendUint64(dst, uint64(first.Base()))
	dst = le.AppendUint64(dst, uint64(last.End()))
	dst = le.AppendUint64(dst, uint64(first.Arrival()))
	dst = le.AppendUint64(dst, uint64(last.Arrival()))
	dst = le.AppendUint32(dst, uint32(len(plain)))
	dst = le.AppendUint32(dst, bytesBefore)
	dst = append(dst, s.frame...)
	le.PutUint32(dst[start+8:], crc32.Checksum(dst[start+12:], castagnoli))
	return dst, true
}

// Peek returns the unverified header at the start of b, and reports whether one is there.
func Peek(b []byte) (header Block, ok bool) {
	if len(b) < HeaderSize || string(b[:len(Magic)]) != Magic {
		return nil, false
	}
	header = Block(b[:HeaderSize])
	return header, HeaderSize < header.Len() && header.Len() < header.BatchBytes() && header.BatchBytes() <= MaxBatchBytes
}

// Check verifies the block at the start of b, and returns it without the bytes that follow.
func Check(b []byte) (Block, error) {
	header, ok := Peek(b)
	if !ok || header.Len() > len(b) || crc32.Checksum(b[12:header.Len()], castagnoli) != le.Uint32(b[8:]) {
		return nil, errors.New("a compressed block fails its checksum")
	}
	return Block(b[:header.Len()]), nil
}

// DecompressSpace returns the length of the memory that Decompress needs.
func (b Block) DecompressSpace() int { return b.BatchBytes() + stream.DecodeSlack }

// Decompress appends the verified batches of a block that has passed Check to list (I14). They point into space.
func (b Block) Decompress(list []stream.Batch, space []byte) ([]stream.Batch, error) {
	rest := space[:b.BatchBytes():b.DecompressSpace()]
	if err := stream.Zstd.Decode(rest, b[HeaderSize:]); err != nil {
		return nil, fmt.Errorf("a compressed block: %w", err)
	}
	shard, next := b.Shard(), b.Base()
	for len(rest) > 0 {
		batch, err := stream.CheckBatch(rest)
		if err != nil {
			return nil, err
		}
		if batch.Shard() != shard || batch.Base() != next {
			return nil, errMismatch
		}
		list = append(list, batch)
		rest, next = rest[len(batch):], batch.End()
	}
	if next != b.End() {
		return nil, errMismatch
	}
	return list, nil
}

var errMismatch = errors.New("a compressed block has other batches than its header says")
