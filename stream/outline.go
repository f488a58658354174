package stream

import (
	"encoding/binary"
	"iter"
)

// This file has what a batch of any form shows about its records, without a key and without unpacking.

func (b Batch) isPlain() bool { return !b.Encrypted() && !b.Compressed() }

// prefixLen returns the length of the parts that are never encrypted or compressed.
func (b Batch) prefixLen() int {
	switch {
	case b.Compressed():
		return b.headerLen() + 2*b.Count() + 4
	case b.Encrypted():
		return b.headerLen() + 2*b.Count()
	}
	return b.headerLen()
}

// RecordBytes returns the size of the plain records in bytes, with their headers.
func (b Batch) RecordBytes() int {
	switch {
	case b.Compressed():
		return int(binary.LittleEndian.Uint32(b[b.prefixLen()-4:]))
	case b.Encrypted():
		return len(b) - b.headerLen() - EncryptedSize(b.Count())
	}
	return len(b) - b.headerLen()
}

// DataBytes returns the size of all data and partition keys.
func (b Batch) DataBytes() int { return b.RecordBytes() - b.Count()*RecordHeaderSize }

// Sizes returns the size of each record's partition key and data. Only the total size of encrypted records
// is known, so each of them counts with an equal share.
func (b Batch) Sizes() iter.Seq[int] {
	return func(yield func(int) bool) {
		rest, total, count := b[b.prefixLen():], b.DataBytes(), b.Count()
		for i := range count {
			var size int
			switch {
			case b.Encrypted():
				size = total*(i+1)/count - total*i/count
			case b.Compressed():
				stated, n := binary.Uvarint(rest)
				size, rest = int(stated), rest[n:]
			default:
				size = int(binary.LittleEndian.Uint32(rest)) + int(binary.LittleEndian.Uint16(rest[4:]))
				rest = rest[RecordHeaderSize+size:]
			}
			if !yield(size) {
				return
			}
		}
	}
}

// Ordinals returns the records' positions in their request. It also works on an
// encrypted or compressed batch.
func (b Batch) Ordinals() func(yield func(uint16) bool) {
	return func(yield func(uint16) bool) {
		if b.isPlain() {
			// Records would be slower, and each replica does this for each batch.
			for at := b.headerLen(); at+RecordHeaderSize <= len(b) && yield(binary.LittleEndian.Uint16(b[at+6:])); {
				at += RecordHeaderSize + int(binary.LittleEndian.Uint32(b[at:])) + int(binary.LittleEndian.Uint16(b[at+4:]))
			}
			return
		}
		for i := range b.Count() {
			if !yield(binary.LittleEndian.Uint16(b[b.headerLen()+2*i:])) {
				return
			}
		}
	}
}

// Fit returns the number and the size of the records from an offset on that fit in the rest of a page.
// An empty page takes one record of any size.
func (b Batch) Fit(from Offset, maxRecords, maxBytes int, isEmpty bool) (records, bytes int) {
	at := b.Base()
	if at >= from && b.Count() <= maxRecords && b.DataBytes() <= maxBytes {
		return b.Count(), b.DataBytes() // avoids a cache miss for each record
	}
	for size := range b.Sizes() {
		at++
		if at <= from {
			continue
		}
		isFirstOfPage := isEmpty && records == 0
		if records == maxRecords || (bytes+size > maxBytes && !isFirstOfPage) {
			break
		}
		records, bytes = records+1, bytes+size
	}
	return records, bytes
}
