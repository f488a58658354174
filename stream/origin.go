package stream

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// A batch with FlagOrigins has copies of another service's records. Their origins extend its header, so they
// are never compressed or encrypted, and the other parts of the batch follow them. For each record:
//
//	off size
//	  0    8  counter of the sequence number
//	  8    8  arrival second of the sequence number
//	 16    8  arrival time, Unix ms
//	 24    8  creation second of the sequence number, or 0 for that of the shard
//
// The shard gives the other parts of the number. The batch's own arrival time is that of the copy, and
// decides when the records expire.
const OriginSize = 32

// A batch with FlagPromotedSecond has records that clients have put after a mirror's promotion. Their counters are this cluster's
// offsets, which can be below the counters of the copied records. To sort after those, their sequence numbers get a later second
// of creation, the promoted second (M6). It extends the header by PromotedSecondSize bytes. Each batch carries that second, so
// its numbers stay the same even if a recovery or a restore loses the promotion in the metadata.
const PromotedSecondSize = 8

// Origin is what clients know a record by, besides its shard. In a shard, numbers increase, and arrival
// times never decrease.
type Origin struct {
	Counter   uint64
	Second    int64 // the arrival time in the sequence number, Unix seconds
	ArrivalMs int64
	// Created replaces the shard's second of creation in the sequence number, unless it is 0. AWS renews
	// that second about once a day, and the counter then starts again.
	Created int64
}

// Sequence returns the record's sequence number in a shard that was created in this Unix second.
func (o Origin) Sequence(shard uint32, created int64) SequenceNumber {
	return SequenceNumber{Created: cmp.Or(o.Created, created), Shard: shard, Counter: o.Counter, Arrival: o.Second}
}

// NewMirroredBatch returns the header of an unstamped batch that a leader stores only at the offset base (M3).
// The caller adds a record for each origin with AppendRecord, and then calls FinishBatch.
func NewMirroredBatch(shard ShardID, request [16]byte, base Offset, origins []Origin, recordBytes int) Batch {
	b := NewBatch(make([]byte, 0, BatchHeaderSize+len(origins)*OriginSize+recordBytes), shard, request, [16]byte{}, 0)
	b[13] = FlagOrigins
	binary.LittleEndian.PutUint64(b[32:], uint64(base))
	for _, o := range origins {
		b = binary.LittleEndian.AppendUint64(b, o.Counter)
		b = binary.LittleEndian.AppendUint64(b, uint64(o.Second))
		b = binary.LittleEndian.AppendUint64(b, uint64(o.ArrivalMs))
		b = binary.LittleEndian.AppendUint64(b, uint64(o.Created))
	}
	return b
}

// WithPromotedSecond adds a promoted second to a batch that NewBatch has begun, before its first record.
func (b Batch) WithPromotedSecond(second int64) Batch {
	b[13] |= FlagPromotedSecond
	return binary.LittleEndian.AppendUint64(b, uint64(second))
}

// HasPromotedSecond reports whether the batch has a promoted second.
func (b Batch) HasPromotedSecond() bool { return b[13]&FlagPromotedSecond != 0 }

// PromotedSecond returns the batch's promoted second, or 0.
func (b Batch) PromotedSecond() int64 {
	if !b.HasPromotedSecond() {
		return 0
	}
	return int64(binary.LittleEndian.Uint64(b[BatchHeaderSize:]))
}

// HasOrigins reports whether the batch has copies of a source's records.
func (b Batch) HasOrigins() bool { return b[13]&FlagOrigins != 0 }

// WithoutOrigins returns a copy of a batch with origins that omits them. The copy is only for measuring, and has no valid checksum.
func (b Batch) WithoutOrigins() Batch {
	bare := slices.Concat(b[:BatchHeaderSize], b[b.headerLen():])
	bare[13] &^= FlagOrigins
	FinishBatch(bare, b.Count())
	return bare
}

// fixedLen returns the length of the header without its origins or sections.
func (b Batch) fixedLen() int {
	if b.HasPromotedSecond() {
		return BatchHeaderSize + PromotedSecondSize
	}
	return BatchHeaderSize
}

// headerLen returns the length of the header with its origins or sections.
func (b Batch) headerLen() int {
	switch {
	case b.HasOrigins():
		return BatchHeaderSize + OriginSize*b.Count()
	case b.Merged():
		return b.fixedLen() + sectionCountSize + sectionSize*b.Sections()
	}
	return b.fixedLen()
}

// Origin returns the origin of the record at an offset of the batch. It works on a batch of any form. Readers
// must take numbers and times from here, because a mirrored record has those of its source (M2).
func (b Batch) Origin(o Offset) Origin {
	if !b.HasOrigins() {
		return Origin{Counter: uint64(o) + 1, Second: b.Arrival() / 1000, ArrivalMs: b.Arrival(), Created: b.PromotedSecond()}
	}
	at := b[BatchHeaderSize+OriginSize*int(o-b.Base()):]
	return Origin{
		Counter: binary.LittleEndian.Uint64(at), Second: int64(binary.LittleEndian.Uint64(at[8:])),
		ArrivalMs: int64(binary.LittleEndian.Uint64(at[16:])), Created: int64(binary.LittleEndian.Uint64(at[24:])),
	}
}

// SequenceFrom returns the sequence number of the batch's first record at or after an offset, which must be below the
// batch's end. created is the Unix second in which the shard was created.
func (b Batch) SequenceFrom(o Offset, created int64) SequenceNumber {
	return b.Origin(max(o, b.Base())).Sequence(b.Shard().Number, created)
}
