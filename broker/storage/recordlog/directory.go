package recordlog

import (
	"cmp"
	"encoding/binary"

	"shardstream/stream"
)

// A frame's directory has an entry for each of the frame's ops. In a frame of version 1, an entry has 56 bytes:
//
//	off size
//	  0    8  stream id
//	  8    8  replica id
//	 16    4  shard number
//	 20    1  type
//	 21    3  zero
//	 24    4  epoch
//	 28    4  the batch's checksum
//	 32    8  base offset; Truncate: the new end; Trim: the new start; Restart: both;
//	          HW: the high watermark
//	 40    8  end offset (Append, Hole)
//	 48    4  position of the batch in the payload
//	 52    4  length of the batch
//
// In a frame of compactVersion, an entry has the same facts as varints, in about a third of the space:
//
//	type, stream id, shard number, replica id, epoch, base offset
//	Append, Hole: end offset less base offset
//	Append: length of the batch, and its checksum in 4 bytes; the batch follows the previous one in the payload
//
// If the batch is in a block, the entry has the type beginsBlock or continuesBlock. The former ends with the block's length.
const (
	compactVersion = 2
	entrySize      = 56 // also the most that a compact entry takes
)

type entryType uint8

const (
	entryAppend   entryType = 1
	entryTruncate entryType = 2 // the log ends at base
	entryAdopt    entryType = 3 // the replica adopts the epoch
	entryTrim     entryType = 4 // the log starts at base
	entryCreate   entryType = 5
	entryDrop     entryType = 6
	entryHole     entryType = 7 // [base, end) becomes a hole

	entryRestart entryType = 8 // the log becomes empty and begins at base
	entryHW      entryType = 9 // the high watermark is at least base

	// These types stand for entryAppend, and only on the disk.
	beginsBlock    entryType = 10
	continuesBlock entryType = 11
)

type entry struct {
	key      stream.ReplicaKey
	typ      entryType
	epoch    stream.Epoch
	crc      uint32
	base     stream.Offset
	end      stream.Offset
	pos, len uint32
	blockLen uint32 // of the block at pos that has the batch; 0 if the batch is plain
}

// storedLen returns the length of what the payload has at pos.
func (e *entry) storedLen() uint32 { return cmp.Or(e.blockLen, e.len) }

func (e *entry) hasEnd() bool { return e.typ == entryAppend || e.typ == entryHole }

// appendDirectory appends the directory of a frame of a version.
func appendDirectory(dst []byte, ops []op, version uint32) []byte {
	out := encoder{dst}
	var last entry // the previous Append
	for i := range ops {
		if ops[i].typ == 0 {
			continue
		}
		e := ops[i].entry()
		if version == compactVersion {
			out.compactEntry(&e, &last)
		} else {
			out.fixedEntry(&e)
		}
		if e.typ == entryAppend {
			last = e
		}
	}
	return out.b
}

// decodeDirectory returns the entries of a directory, and reports whether it has exactly count of them.
func decodeDirectory(dir []byte, count, version uint32) ([]entry, bool) {
	if int(count) > len(dir) {
		return nil, false
	}
	d := decoder{b: dir}
	entries := make([]entry, count)
	last := new(entry) // the previous Append
	for i := range entries {
		if version == compactVersion {
			entries[i] = d.compactEntry(last)
		} else {
			entries[i] = d.fixedEntry()
		}
		if entries[i].typ == entryAppend {
			last = &entries[i]
		}
	}
	return entries, !d.bad && len(d.b) == 0
}

func (out *encoder) fixedEntry(e *entry) {
	out.u64(uint64(e.key.Shard.Stream))
	out.u64(uint64(e.key.Replica))
	out.u32(e.key.Shard.Number)
	out.u32(uint32(e.typ))
	out.u32(uint32(e.epoch))
	out.u32(e.crc)
	out.u64(uint64(e.base))
	out.u64(uint64(e.end))
	out.u32(e.pos)
	out.u32(e.len)
}

func (d *decoder) fixedEntry() (e entry) {
	e.key.Shard.Stream = stream.StreamID(d.u64())
	e.key.Replica = stream.ReplicaID(d.u64())
	e.key.Shard.Number = d.u32()
	e.typ = entryType(d.u32())
	e.epoch = stream.Epoch(d.u32())
	e.crc = d.u32()
	e.base, e.end = d.offset(), d.offset()
	e.pos, e.len = d.u32(), d.u32()
	return e
}

func (out *encoder) unsigned(v uint64) { out.b = binary.AppendUvarint(out.b, v) }

func (d *decoder) unsigned() uint64 {
	v, n := binary.Uvarint(d.b)
	d.bad = d.bad || n <= 0
	d.take(n)
	return v
}

func (out *encoder) compactEntry(e, last *entry) {
	typ := e.typ
	switch {
	case e.blockLen == 0:
	case last.blockLen != 0 && last.pos == e.pos:
		typ = continuesBlock
	default:
		typ = beginsBlock
	}
	out.unsigned(uint64(typ))
	out.unsigned(uint64(e.key.Shard.Stream))
	out.unsigned(uint64(e.key.Shard.Number))
	out.unsigned(uint64(e.key.Replica))
	out.unsigned(uint64(e.epoch))
	out.unsigned(uint64(e.base))
	if e.hasEnd() {
		out.unsigned(uint64(e.end - e.base))
	}
	if e.typ == entryAppend {
		out.unsigned(uint64(e.len))
		out.u32(e.crc)
	}
	if typ == beginsBlock {
		out.unsigned(uint64(e.blockLen))
	}
}

// compactEntry decodes an entry. last is the previous Append of its frame, or the zero entry.
func (d *decoder) compactEntry(last *entry) (e entry) {
	typ := entryType(d.unsigned())
	e.typ = typ
	if typ == beginsBlock || typ == continuesBlock {
		e.typ = entryAppend
	}
	e.key.Shard.Stream = stream.StreamID(d.unsigned())
	e.key.Shard.Number = uint32(d.unsigned())
	e.key.Replica = stream.ReplicaID(d.unsigned())
	e.epoch = stream.Epoch(d.unsigned())
	e.base = stream.Offset(d.unsigned())
	if e.hasEnd() {
		e.end = e.base + stream.Offset(d.unsigned())
	}
	if e.typ == entryAppend {
		e.pos, e.len = last.pos+last.storedLen(), uint32(d.unsigned())
		e.crc = d.u32()
	}
	if typ == beginsBlock {
		e.blockLen = uint32(d.unsigned())
	}
	if typ == continuesBlock {
		e.pos, e.blockLen = last.pos, last.blockLen
	}
	return e
}
