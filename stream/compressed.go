package stream

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// The flags of a compressed batch have its Codec. After the header come:
//
//	off size
//	 88  2*n  ordinals of the n records
//	       4  size of the unpacked records, with their headers
//	          for each record, the size of its partition key and data, as a uvarint
//	          records as in batch.go, as one block of S2 or one frame of zstd
//
// So brokers apply limits and recognise retries (I22) without unpacking. Encryption covers
// the last two parts (encrypted.go).

// minGain is the least share of a batch that Compress must save: one byte in minGain.
const minGain = 8

// Codec returns how the batch's records are compressed.
func (b Batch) Codec() Codec { return Codec(b[13]) & (S2 | Zstd) }

// Compressed reports whether the batch has a codec.
func (b Batch) Compressed() bool { return b.Codec() != NoCodec }

// UncompressedLen returns the length that the batch would have without compression. Budgets and page sizes count it.
func (b Batch) UncompressedLen() int {
	switch {
	case !b.Compressed():
		return len(b)
	case b.Encrypted():
		return b.headerLen() + b.RecordBytes() + EncryptedSize(b.Count())
	}
	return b.headerLen() + b.RecordBytes()
}

// CompressSpace returns the capacity with which Compress needs no other memory. Each record adds 2 bytes for its ordinal and at
// most 4 for its size. The other terms allow for the codec's overhead on data that does not compress.
func (b Batch) CompressSpace() int { return len(b) + len(b)/128 + 6*b.Count() + 64 }

// Compress returns a compressed copy of a plain batch, which needs a new Stamp. It overwrites the capacity of
// space. If the copy would gain too little, Compress returns b.
func (b Batch) Compress(space []byte, codec Codec) Batch {
	out := append(Batch(space[:0]), b[:b.headerLen()]...)
	out[13] |= byte(codec)
	for ordinal := range b.Ordinals() {
		out = binary.LittleEndian.AppendUint16(out, ordinal)
	}
	out = binary.LittleEndian.AppendUint32(out, uint32(b.RecordBytes()))
	for size := range b.Sizes() {
		out = binary.AppendUvarint(out, uint64(size))
	}
	if out = codec.Encode(out, b[b.headerLen():]); len(out) > len(b)-len(b)/minGain {
		return b
	}
	FinishBatch(out, b.Count())
	return out
}

// DecompressSpace returns the capacity with which Decompress needs no other memory.
func (b Batch) DecompressSpace() int { return b.UncompressedLen() + DecodeSlack }

// Decompress returns the records of a compressed batch that is not encrypted. It overwrites the capacity of
// space. The result is for reading only, because it keeps the checksum of b. Errors have Kind Corrupt.
func (b Batch) Decompress(space []byte) (Batch, error) {
	const op = "stream.Unpack"
	packed, err := b.packedRecords()
	if err != nil {
		return nil, &Error{Kind: Corrupt, Op: op, Err: err}
	}
	plain := Batch(slices.Grow(space[:0], b.DecompressSpace())[:b.UncompressedLen():b.DecompressSpace()])
	copy(plain, b[:b.headerLen()])
	plain[13] &^= byte(b.Codec())
	FinishBatch(plain, b.Count())
	if err = b.Codec().Decode(plain[b.headerLen():], packed); err == nil {
		err = plain.walkRecords()
	}
	if err != nil {
		return nil, Errorf(Corrupt, op, "%d records of shard %s at offset %d: %w", b.Count(), b.Shard(), b.Base(), err)
	}
	return slices.Clip(plain), nil
}

// Plain returns exactly the batch that the leader would have stored without compression. It returns b
// if that is not compressed, or is encrypted. Errors have Kind Corrupt.
func (b Batch) Plain() (Batch, error) {
	if !b.Compressed() || b.Encrypted() {
		return b, nil
	}
	plain, err := b.Decompress(nil)
	if err == nil {
		plain.Stamp(b.Epoch(), b.Base(), b.Arrival())
	}
	return plain, err
}

// packedRecords verifies the records' sizes, and returns what follows them.
func (b Batch) packedRecords() ([]byte, error) {
	rest, missing := b[b.prefixLen():], uint64(b.DataBytes())
	for i := range b.Count() {
		size, n := binary.Uvarint(rest)
		if n <= 0 || size > missing {
			return nil, fmt.Errorf("the size of record %d of %d does not fit", i, b.Count())
		}
		rest, missing = rest[n:], missing-size
	}
	if missing != 0 {
		return nil, fmt.Errorf("the records' sizes lack %d bytes", missing)
	}
	return rest, nil
}
