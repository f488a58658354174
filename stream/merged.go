package stream

import (
	"encoding/binary"
	"fmt"
)

// A batch with FlagMerged has the records of several requests, one section after the other. Its header has the ids of the
// first request. A table of all sections extends the header, after any promoted second:
//
//	off size
//	  0    4  number of sections
//
// and for each section:
//
//	 0   16  request id
//	16   16  invocation id
//	32    2  attempt
//	34    2  number of records
//	36    4  size of the plain records, with their headers
//
// So brokers recognise a retry of each request, as if it had a batch of its own (I22).
const (
	sectionCountSize = 4
	sectionSize      = 40
)

// A Section describes the records of one request in a batch.
type Section struct {
	Request, Invocation [16]byte
	Attempt             uint16
	Count               int
	RecordBytes         int
}

// Merged reports whether the batch has a table of sections.
func (b Batch) Merged() bool { return b[13]&FlagMerged != 0 }

// Sections returns the number of requests whose records the batch has.
func (b Batch) Sections() int {
	if !b.Merged() {
		return 1
	}
	return int(binary.LittleEndian.Uint32(b[b.fixedLen():]))
}

// Section returns one of the batch's sections. It works on a batch of any form.
func (b Batch) Section(i int) Section {
	if !b.Merged() {
		return Section{b.RequestID(), b.InvocationID(), b.Attempt(), b.Count(), b.RecordBytes()}
	}
	entry := b[b.fixedLen()+sectionCountSize+i*sectionSize:]
	return Section{
		Request: [16]byte(entry), Invocation: [16]byte(entry[16:]), Attempt: binary.LittleEndian.Uint16(entry[32:]),
		Count: int(binary.LittleEndian.Uint16(entry[34:])), RecordBytes: int(binary.LittleEndian.Uint32(entry[36:])),
	}
}

// Merge returns an unstamped batch with the records of at least two finished batches of one shard. These must be plain,
// unmerged and without origins. Merge overwrites the capacity of space, and needs no more than the batches' lengths.
func Merge(space []byte, batches []Batch) Batch {
	first := batches[0]
	out := append(Batch(space[:0]), first[:first.fixedLen()]...)
	out[13] |= FlagMerged
	out = binary.LittleEndian.AppendUint32(out, uint32(len(batches)))
	count := 0
	for _, b := range batches {
		s := b.Section(0)
		out = append(append(out, s.Request[:]...), s.Invocation[:]...)
		out = binary.LittleEndian.AppendUint16(out, s.Attempt)
		out = binary.LittleEndian.AppendUint16(out, uint16(s.Count))
		out = binary.LittleEndian.AppendUint32(out, uint32(s.RecordBytes))
		count += s.Count
	}
	for _, b := range batches {
		out = append(out, b[b.headerLen():]...)
	}
	FinishBatch(out, count)
	return out
}

// checkSections verifies that a merged batch has its whole table, and that the sections divide its records.
func (b Batch) checkSections() error {
	if b.HasOrigins() || len(b) < b.fixedLen()+sectionCountSize || len(b) < b.headerLen() {
		return fmt.Errorf("a merged batch of %d bytes with flags %#x has no room for its sections", len(b), b[13])
	}
	count := 0
	for i := range b.Sections() {
		s := b.Section(i)
		if s.Count == 0 {
			return fmt.Errorf("section %d has no records", i)
		}
		count += s.Count
	}
	if count != b.Count() {
		return fmt.Errorf("the sections have %d of %d records", count, b.Count())
	}
	return nil
}
