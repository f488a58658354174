// Package chunk defines the objects in which backups and the archive keep records.
//
// A chunk has the batches of a range of a shard's offsets, and never changes. Encrypted records stay
// encrypted. The object has the batches byte for byte, or is compressed whole (zstd.go).
//
// A chunk's name is FROM-TO-LAST-CRC, from the fields of Chunk. If the object or one of its batches is compressed, or the
// batches come from a mirror, -BYTES-CODEC follows. Earlier releases ignore such a name, so they never rely on a chunk that
// they can't read.
package chunk

import (
	"fmt"
	"hash/crc32"

	"shardstream/stream"
)

// Chunk describes the object for the offsets [From, To). Offsets that the object lacks are a hole in
// the shard.
type Chunk struct {
	From, To uint64
	LastMs   int64 // arrival time of the last batch
	// CRC is the CRC32C of what Batches returns. It does not depend on zstd's encoder, so a later release
	// replaces a damaged chunk under the same name.
	CRC uint32

	// Only a compressed chunk has these fields. A restore needs them to size and fill a log.
	BatchBytes uint32       // the size of the batches that Encode got
	Codec      stream.Codec // the strongest codec among those batches
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Compressed reports whether the object or one of its batches is compressed, or has origins.
func (c Chunk) Compressed() bool { return c.BatchBytes != 0 }

// Name returns the last part of the object's key.
func (c Chunk) Name() string {
	name := fmt.Sprintf("%020d-%020d-%d-%08x", c.From, c.To, c.LastMs, c.CRC)
	if c.Compressed() {
		name += fmt.Sprintf("-%d-%d", c.BatchBytes, c.Codec)
	}
	return name
}

// Parse returns the chunk with a name, and reports whether the name is valid.
func Parse(name string) (c Chunk, ok bool) {
	_, _ = fmt.Sscanf(name, "%d-%d-%d-%x-%d-%d", &c.From, &c.To, &c.LastMs, &c.CRC, &c.BatchBytes, &c.Codec) // the last two are optional
	return c, c.Name() == name && (c.Codec == stream.NoCodec || c.Codec == stream.S2 || c.Codec == stream.Zstd)
}

// Encode returns the chunk for the offsets [from, to), and its object's content. The content is never
// larger than the batches. It is compressed whole only if mayCompress is set.
func Encode(from, to uint64, batches []stream.Batch, mayCompress bool) (Chunk, []byte) {
	return EncodeInto(func(size int) []byte { return make([]byte, size) }, from, to, batches, mayCompress)
}

// EncodeInto is like Encode, and gets the memory for the content from take.
func EncodeInto(take func(size int) []byte, from, to uint64, batches []stream.Batch, mayCompress bool) (Chunk, []byte) {
	c, size := Chunk{From: from, To: to}, 0
	for _, b := range batches {
		c.LastMs = b.Arrival()
		c.Codec = max(c.Codec, b.Codec())
		size += len(b)
	}
	content := take(size)[:0:size]
	if mayCompress {
		if packed, sum, ok := compress(content, batches, size-size/minGain); ok {
			c.CRC, c.BatchBytes = sum, uint32(size)
			return c, packed
		}
	}
	for _, b := range batches {
		content = append(content, b...)
	}
	c.CRC = crc32.Checksum(content, castagnoli)
	isMirrored := len(batches) > 0 && (batches[0].HasOrigins() || batches[0].HasPromotedSecond())
	if c.Codec != stream.NoCodec || isMirrored {
		c.BatchBytes = uint32(size)
	}
	return c, content
}

// Batches returns the batches in an object's content, and reports whether all checksums are right (I14).
// Each batch is the one that Encode got, or its Plain form.
func (c Chunk) Batches(content []byte) (batches []stream.Batch, ok bool) {
	if content, ok = decompress(content); !ok {
		return nil, false
	}
	var sum uint32
	for len(content) > 0 {
		b, err := stream.CheckBatch(content)
		if err != nil {
			return nil, false
		}
		sum = crc32.Update(sum, castagnoli, b) // while the batch is in the processor's cache
		batches, content = append(batches, b), content[len(b):]
	}
	if sum != c.CRC {
		return nil, false
	}
	return batches, true
}
