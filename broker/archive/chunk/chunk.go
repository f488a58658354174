// Package chunk defines the objects in which backups and the archive keep records.
//
// A chunk has the batches of a range of a shard's offsets, byte for byte, so encrypted records stay
// encrypted. It never changes. Its name is FROM-TO-LAST-CRC.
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
	LastMs   int64  // arrival time of the last batch
	CRC      uint32 // see Checksum
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the CRC32C of a chunk's whole content.
func Checksum(content []byte) uint32 { return crc32.Checksum(content, castagnoli) }

func (c Chunk) Name() string {
	return fmt.Sprintf("%020d-%020d-%d-%08x", c.From, c.To, c.LastMs, c.CRC)
}

// Parse returns the chunk with a name, and reports whether the name is valid.
func Parse(name string) (c Chunk, ok bool) {
	_, err := fmt.Sscanf(name, "%d-%d-%d-%x", &c.From, &c.To, &c.LastMs, &c.CRC)
	return c, err == nil && c.Name() == name
}

// Batches splits the chunk's content, and reports whether all checksums are right (I14).
func (c Chunk) Batches(content []byte) (batches []stream.Batch, ok bool) {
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
