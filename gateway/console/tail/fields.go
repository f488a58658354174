package tail

import (
	"encoding/binary"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Era is 1 + a shard's metadata.Era when a cursor was made. It is 0 if the cursor does not say. A recovery can give used
// offsets to new records, so an offset is unambiguous only together with its era.
type Era uint32

// Follow returns where an offset of era e continues, and advances e to the shard's era.
func (e *Era) Follow(sh *pb.Shard, offset uint64) uint64 {
	position := metadata.PositionIn(sh, offset)
	if *e != 0 {
		position = metadata.PositionInEra(sh, offset, uint32(*e-1))
	}
	*e = max(*e, Era(metadata.Era(sh)+1)) // the cursor may come from a gateway with newer metadata
	return position.Resume(sh).Offset
}

// Field is a number in the cursor of a tail or a search. Its encoding is a varint that is Era bytes longer than necessary. For
// example, the value 5 is 0x05 with era 0, and 0x85 0x80 0x00 with era 2. The padding does not change the value, so a parser
// that knows no eras still reads the field.
type Field struct {
	Value uint64
	Era   Era
}

// Append omits an era for which the varint has no room.
func (f Field) Append(b []byte) []byte {
	start := len(b)
	b = binary.AppendUvarint(b, f.Value)
	if len(b)-start+int(f.Era) <= binary.MaxVarintLen64 {
		for range f.Era {
			b[len(b)-1] |= 0x80
			b = append(b, 0)
		}
	}
	return b
}

// ParseFields returns nil if b is malformed.
func ParseFields(b []byte) (fields []Field) {
	var shortest [binary.MaxVarintLen64]byte
	for len(b) > 0 {
		value, n := binary.Uvarint(b)
		if n <= 0 {
			return nil
		}
		fields, b = append(fields, Field{value, Era(n - binary.PutUvarint(shortest[:], value))}), b[n:]
	}
	return fields
}
