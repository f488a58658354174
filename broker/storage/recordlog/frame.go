package recordlog

import (
	"encoding/binary"
	"hash/crc32"
	"unsafe"

	"shardstream/stream"
)

// A journal file is a sequence of frames. A frame holds one group commit: the
// waiting entries of all replicas, made durable by one fdatasync. Frames are
// padded to multiples of 4096 bytes, so that a later write never touches a
// sector with durable data. All numbers are little-endian. The layout is:
//
//	head         80 bytes, see below
//	directory    one entry for each op in the frame; see directory.go
//	(zeros)
//	payload      the batches, back to back, byte for byte as given to Append, or in blocks (journal_blocks.go)
//	(zeros)
//	directory    again
//	tail         the head again, with another magic, at the frame's very end
//
// The copies at the end let recovery read a frame whose head or first directory
// is damaged. The head is:
//
//	off size
//	  0    4  magic: "SSJ1" in the head, "SSJE" in the tail
//	  4    4  version (1 or 2), which decides the form of the directory
//	  8   16  journal's uuid
//	 24    8  fileseq: number of the file, so that stale frames of a file
//	          that was used before are recognised
//	 32    8  frameseq: number of the frame, consecutive across all files
//	 40    8  synced through: all frames up to this number were durable when
//	          this frame was written; a damaged frame among them is damage, and
//	          never a torn tail (I13)
//	 48    4  checksum in the head of the previous frame
//	 52    4  length of the frame in bytes
//	 56    4  entries in the directory
//	 60    4  CRC32C of the directory
//	 64    4  position of the payload in the frame
//	 68    4  length of the payload
//	 72    4  length of the directory in bytes; zero in version 1
//	 76    4  CRC32C of bytes 0..76
//
// The payload needs no checksum, because each batch has its own CRC32C.
const (
	pageSize      = 4096
	headMagic     = 0x314a5353 // "SSJ1"
	tailMagic     = 0x454a5353 // "SSJE"
	formatVersion = 1
	headSize      = 80

	// frameCap is the size in bytes at which a frame accepts no more ops. A larger batch gets a
	// frame of its own.
	frameCap = 4 << 20

	// maxFrame is the largest frame, in bytes, that recovery accepts. It is well above both frameCap
	// and the largest batch.
	maxFrame = 64 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type head struct {
	version    uint32
	uuid       [16]byte
	file       uint64
	frame      uint64
	synced     uint64
	prev       uint32
	length     uint32
	entries    uint32
	dirLen     uint32
	dirCRC     uint32
	payloadPos uint32
	payloadLen uint32
	crc        uint32 // checksum of the frame's head, even if decoded from the tail
}

// put encodes the head into b with the given magic and returns its checksum.
func (h *head) put(b []byte, magic uint32) uint32 {
	_ = b[headSize-1]
	le := binary.LittleEndian
	le.PutUint32(b[0:], magic)
	le.PutUint32(b[4:], h.version)
	copy(b[8:], h.uuid[:])
	le.PutUint64(b[24:], h.file)
	le.PutUint64(b[32:], h.frame)
	le.PutUint64(b[40:], h.synced)
	le.PutUint32(b[48:], h.prev)
	le.PutUint32(b[52:], h.length)
	le.PutUint32(b[56:], h.entries)
	le.PutUint32(b[60:], h.dirCRC)
	le.PutUint32(b[64:], h.payloadPos)
	le.PutUint32(b[68:], h.payloadLen)
	le.PutUint32(b[72:], 0)
	if h.version == compactVersion {
		le.PutUint32(b[72:], h.dirLen)
	}
	crc := crc32.Checksum(b[:76], castagnoli)
	le.PutUint32(b[76:], crc)
	return crc
}

// getHead decodes a frame's head or tail. It sets newer if the checksum is valid
// but the format version is unknown.
func getHead(b []byte, magic uint32) (h head, ok, newer bool) {
	le := binary.LittleEndian
	if len(b) < headSize || le.Uint32(b) != magic || crc32.Checksum(b[:76], castagnoli) != le.Uint32(b[76:]) {
		return h, false, false
	}
	copy(h.uuid[:], b[8:])
	h.version = le.Uint32(b[4:])
	if h.version != formatVersion && h.version != compactVersion {
		return h, false, true
	}
	h.file, h.frame, h.synced = le.Uint64(b[24:]), le.Uint64(b[32:]), le.Uint64(b[40:])
	h.prev, h.length, h.entries, h.dirCRC = le.Uint32(b[48:]), le.Uint32(b[52:]), le.Uint32(b[56:]), le.Uint32(b[60:])
	h.payloadPos, h.payloadLen = le.Uint32(b[64:]), le.Uint32(b[68:])
	h.dirLen = h.entries * entrySize
	if h.version == compactVersion {
		h.dirLen = le.Uint32(b[72:])
	}
	h.crc = le.Uint32(b[76:])
	if magic == tailMagic {
		var as [headSize]byte
		h.crc = h.put(as[:], headMagic)
	}
	// The head, both directories, the payload and the tail must fit into the frame without overlapping.
	dir := uint64(h.dirLen)
	ok = h.length%pageSize == 0 && h.length > 0 && h.length <= maxFrame && h.entries <= maxFrame/entrySize &&
		2*headSize+2*dir+uint64(h.payloadLen) <= uint64(h.length) &&
		uint64(h.payloadPos) >= headSize+dir && uint64(h.payloadPos)+uint64(h.payloadLen)+dir+headSize <= uint64(h.length)
	return h, ok, false
}

// directory returns the entries from either copy, or false if both are damaged.
func (h *head) directory(frame []byte) ([]entry, bool) {
	size := int(h.dirLen)
	for _, at := range [2]int{headSize, int(h.length) - headSize - size} {
		dir := frame[at : at+size]
		if crc32.Checksum(dir, castagnoli) == h.dirCRC {
			return decodeDirectory(dir, h.entries, h.version)
		}
	}
	return nil, false
}

// batch returns the verified batch of an Append entry. u is for this frame only.
func (h *head) batch(frame []byte, e *entry, u *unpacker) (stream.Batch, error) {
	if uint64(e.pos)+uint64(e.storedLen()) > uint64(h.payloadLen) {
		return nil, stream.Errorf(stream.Corrupt, "recordlog.Open", "a batch lies outside of its frame")
	}
	at := h.payloadPos + e.pos
	return u.batch(e, itemPlace{pos: int64(at)}, func() []byte { return frame[at : at+e.storedLen()] })
}

// checkEntry verifies that the bytes are the batch that the entry describes.
func checkEntry(bytes []byte, e *entry) (stream.Batch, error) {
	b, err := stream.CheckBatch(bytes)
	if err != nil {
		return nil, err
	}
	if len(b) != int(e.len) || b.CRC() != e.crc || b.Base() != e.base || b.End() != e.end || b.Shard() != e.key.Shard {
		return nil, stream.Errorf(stream.Corrupt, "recordlog", "a batch does not match its directory entry")
	}
	return b, nil
}

// frameBuf collects the next frame's ops and payload while the writer writes the
// previous frame. finish adds the head, the directories and the tail.
type frameBuf struct {
	buf     []byte // aligned to pages for direct writes
	payload int    // length of the payload, which begins at frameRoom
	ops     []op
	entries int    // number of ops that are not barriers
	dir     []byte // memory for finish
}

// frameRoom is the payload's position in frameBuf.buf. The head and at least 71 directory
// entries fit before it, so finish rarely has to move a large payload.
const frameRoom = pageSize

// hasRoom reports whether an op with a batch of the given size fits the frame.
func (f *frameBuf) hasRoom(size int) bool {
	return len(f.ops) == 0 || 2*f.entries*entrySize+f.payload+size <= frameCap
}

func (f *frameBuf) add(o op) {
	if o.typ != 0 {
		f.entries++
	}
	if n := len(o.batch); n > 0 {
		f.grow(frameRoom + f.payload + n)
		o.pos = f.payload
		copy(f.buf[frameRoom+f.payload:], o.batch)
		f.payload += n
	}
	f.ops = append(f.ops, o)
}

func (f *frameBuf) grow(need int) {
	if need <= len(f.buf) {
		return
	}
	size := max(256<<10, len(f.buf)*2)
	for size < need {
		size *= 2
	}
	bigger := alignedBuffer(size)
	copy(bigger, f.buf)
	f.buf = bigger
}

func (f *frameBuf) reset() {
	clear(f.ops)
	f.ops, f.entries, f.payload = f.ops[:0], 0, 0
	if len(f.buf) > 4*frameCap {
		f.buf = nil // do not keep the memory of an unusually large frame
	}
	if cap(f.ops) > 1<<16 {
		f.ops, f.dir = nil, nil
	}
}

// moveBelow is the payload size in bytes below which finish moves the payload next to the directory,
// which can save a page.
const moveBelow = 64 << 10

// finish lays out the frame and returns its bytes and the checksum of its head.
func (f *frameBuf) finish(h head) ([]byte, uint32) {
	f.dir = appendDirectory(f.dir[:0], f.ops, h.version)
	dir := len(f.dir)
	at := headSize + dir
	end := at + f.payload + dir + headSize
	// A large payload stays where add has put it, after a gap of zeros, unless the directory needs that space.
	if at <= frameRoom && f.payload >= moveBelow {
		at = frameRoom
		end = at + f.payload + dir + headSize
	}
	length := (end + pageSize - 1) / pageSize * pageSize
	f.grow(max(length, frameRoom+f.payload))
	if at != frameRoom {
		copy(f.buf[at:], f.buf[frameRoom:frameRoom+f.payload])
	}
	frame := f.buf[:length]
	clear(frame[headSize+dir : at])
	second := length - headSize - dir
	clear(frame[at+f.payload : second])
	copy(frame[headSize:], f.dir)
	copy(frame[second:], f.dir)
	h.length, h.entries = uint32(length), uint32(f.entries)
	h.dirLen, h.dirCRC = uint32(dir), crc32.Checksum(f.dir, castagnoli)
	h.payloadPos, h.payloadLen = uint32(at), uint32(f.payload)
	crc := h.put(frame, headMagic)
	h.put(frame[length-headSize:], tailMagic)
	return frame, crc
}

// size returns an upper bound of the frame's length.
func (f *frameBuf) size() int64 {
	return int64(frameRoom + f.payload + 2*(f.entries*entrySize+headSize) + pageSize)
}

// alignedBuffer returns a page-aligned buffer, as direct I/O requires.
func alignedBuffer(size int) []byte {
	b := make([]byte, size+pageSize)
	skip := 0
	if off := int(uintptr(unsafe.Pointer(&b[0])) % pageSize); off != 0 {
		skip = pageSize - off
	}
	return b[skip : skip+size : skip+size]
}
