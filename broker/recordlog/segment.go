package recordlog

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"sort"
	"strconv"

	"shardstream/broker/recordlog/vfs"
	"shardstream/stream"
)

// A segment holds batches of one replica in offset order, in a file named
// after its first offset:
//
//	page 0   header: magic "SSS1", version, stream id 8, replica id 8, shard
//	         number 4, zero 4, base offset 8, creation time ms 8, CRC32C
//	page 1   runs of batches, back to back; each run is what one spill wrote
//	         and is zero-padded to a whole page, so that a later write
//	         never touches a page that holds synced data
//	page n   in a sealed segment, the index: magic "SSX1", version, number of
//	         entries 4, zero 4, then for each 64 KiB the offset 8, position 8
//	         and arrival time 8 of a batch, and the CRC32C of all that
//
// The manifest, not the file size, defines where a segment ends. Later bytes may
// be unsynced, and the journal has their batches. If the index is missing or
// damaged, the log rebuilds it from the batches.
const (
	segmentMagic      = 0x31535353 // "SSS1"
	indexMagic        = 0x31585353 // "SSX1"
	segmentHeaderSize = 52
	indexHeaderSize   = 16
	indexEntrySize    = 24
	indexEvery        = 64 << 10
)

type segment struct {
	base, end stream.Offset
	bytes     int64 // file position after the last batch
	firstMs   int64 // arrival time of the first batch, Unix ms
	lastMs    int64 // arrival time of the last batch, Unix ms
	created   int64 // Unix milliseconds
	sealed    bool  // the segment takes no more batches
}

func segmentName(base stream.Offset) string { return fmt.Sprintf("%020d.seg", base) }

func parseSegmentName(name string) (base stream.Offset, ok bool) {
	if len(name) != 24 || name[20:] != ".seg" {
		return 0, false
	}
	n, err := strconv.ParseUint(name[:20], 10, 64)
	return stream.Offset(n), err == nil
}

func (l *Log) replicaDir(key stream.ReplicaKey) string {
	return path.Join(l.cfg.Dir, "shards", key.String())
}

func (l *Log) segmentPath(key stream.ReplicaKey, base stream.Offset) string {
	return path.Join(l.replicaDir(key), segmentName(base))
}

func segmentHeader(page []byte, key stream.ReplicaKey, base stream.Offset, created int64) {
	clear(page[:pageSize])
	le := binary.LittleEndian
	le.PutUint32(page[0:], segmentMagic)
	le.PutUint32(page[4:], formatVersion)
	le.PutUint64(page[8:], uint64(key.Shard.Stream))
	le.PutUint64(page[16:], uint64(key.Replica))
	le.PutUint32(page[24:], key.Shard.Number)
	le.PutUint64(page[32:], uint64(base))
	le.PutUint64(page[40:], uint64(created))
	le.PutUint32(page[48:], crc32.Checksum(page[:48], castagnoli))
}

func checkSegmentHeader(page []byte, key stream.ReplicaKey, base stream.Offset) error {
	le := binary.LittleEndian
	switch {
	case len(page) < segmentHeaderSize || le.Uint32(page) != segmentMagic ||
		crc32.Checksum(page[:48], castagnoli) != le.Uint32(page[48:]):
		return errors.New("the header fails its checksum")
	case le.Uint32(page[4:]) != formatVersion:
		return fmt.Errorf("version %d is not known", le.Uint32(page[4:]))
	case le.Uint64(page[8:]) != uint64(key.Shard.Stream) || le.Uint64(page[16:]) != uint64(key.Replica) ||
		le.Uint32(page[24:]) != key.Shard.Number || le.Uint64(page[32:]) != uint64(base):
		return errors.New("the header belongs to another segment")
	}
	return nil
}

// indexEntry holds a batch's first offset, file position and arrival time.
type indexEntry struct {
	offset stream.Offset
	pos    int64
	ms     int64
}

type index []indexEntry

// add indexes the batch if it begins at least indexEvery bytes after the last
// entry.
func (x *index) add(b stream.Batch, pos int64) {
	if n := len(*x); n == 0 || pos >= (*x)[n-1].pos+indexEvery {
		*x = append(*x, indexEntry{b.Base(), pos, b.Arrival()})
	}
}

// byOffset returns the last entry at or before the offset.
func (x index) byOffset(o stream.Offset) (indexEntry, bool) {
	i := sort.Search(len(x), func(i int) bool { return x[i].offset > o })
	if i == 0 {
		return indexEntry{}, false
	}
	return x[i-1], true
}

// byTime returns the last entry that arrived before ms.
func (x index) byTime(ms int64) (indexEntry, bool) {
	i := sort.Search(len(x), func(i int) bool { return x[i].ms >= ms })
	if i == 0 {
		return indexEntry{}, false
	}
	return x[i-1], true
}

func (x index) encode() []byte {
	le := binary.LittleEndian
	b := make([]byte, indexHeaderSize, indexHeaderSize+len(x)*indexEntrySize+4)
	le.PutUint32(b[0:], indexMagic)
	le.PutUint32(b[4:], formatVersion)
	le.PutUint32(b[8:], uint32(len(x)))
	for _, e := range x {
		b = le.AppendUint64(b, uint64(e.offset))
		b = le.AppendUint64(b, uint64(e.pos))
		b = le.AppendUint64(b, uint64(e.ms))
	}
	return le.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeIndex decodes a segment's index. It returns false if the index is
// missing, is damaged, or points outside the segment.
func decodeIndex(b []byte, bytes int64) (index, bool) {
	le := binary.LittleEndian
	if len(b) < indexHeaderSize+4 || le.Uint32(b) != indexMagic || le.Uint32(b[4:]) != formatVersion {
		return nil, false
	}
	n := int(le.Uint32(b[8:]))
	size := indexHeaderSize + n*indexEntrySize
	if n > len(b)/indexEntrySize || size+4 > len(b) || crc32.Checksum(b[:size], castagnoli) != le.Uint32(b[size:]) {
		return nil, false
	}
	x := make(index, n)
	for i := range x {
		e := b[indexHeaderSize+i*indexEntrySize:]
		x[i] = indexEntry{stream.Offset(le.Uint64(e)), int64(le.Uint64(e[8:])), int64(le.Uint64(e[16:]))}
		if x[i].pos < pageSize || x[i].pos >= bytes {
			return nil, false
		}
	}
	return x, true
}

// scanner reads a segment's batches in order and verifies their checksums (I14).
type scanner struct {
	file  vfs.File
	shard stream.ShardID
	pos   int64         // file position of the next batch
	bytes int64         // file position after the last batch
	next  stream.Offset // expected first offset of the next batch
	end   stream.Offset // end offset of the segment
	chunk int           // minimum size of a read, in bytes
	reuse bool          // the next step may overwrite a returned batch

	alloc func(n int) []byte // if set, it replaces make

	buf    []byte
	bufPos int64
	bad    error // read error from the last fill of buf
}

// found is the result of scanner.step: a batch, its position, and the offsets
// that are missing before it. The batch is nil at the end of the segment.
type found struct {
	batch  stream.Batch
	pos    int64
	lost   stream.OffsetRange
	reason string
}

// load returns n bytes at pos, or fewer at the segment's end.
func (s *scanner) load(pos int64, n int) []byte {
	n = int(min(int64(n), s.bytes-pos))
	if n <= 0 {
		return nil
	}
	if at := pos - s.bufPos; at < 0 || at+int64(n) > int64(len(s.buf)) {
		size := min(int64(max(n, s.chunk)), s.bytes-pos)
		buf := s.buf[:0]
		if s.alloc != nil {
			buf = s.alloc(int(size))
		} else if !s.reuse || int64(cap(buf)) < size {
			buf = make([]byte, size) // returned batches may still point into the old buffer
		}
		s.buf, s.bufPos = buf[:size], pos
		s.bad = vfs.ReadBlocks(s.file, s.buf, pos)
	}
	at := pos - s.bufPos
	return s.buf[at : at+int64(n) : at+int64(n)]
}

// peekLength returns the unverified length of the next batch, or 0 if no header is there.
func (s *scanner) peekLength() int {
	n, _ := stream.PeekBatch(s.load(s.pos, stream.BatchHeaderSize))
	return n
}

// at returns the verified batch at pos.
func (s *scanner) at(pos int64) (stream.Batch, error) {
	n, err := stream.PeekBatch(s.load(pos, stream.BatchHeaderSize))
	if err != nil {
		return nil, cmp.Or(s.bad, err)
	}
	b, err := stream.CheckBatch(s.load(pos, n))
	if err != nil {
		return nil, cmp.Or(s.bad, err)
	}
	if b.Shard() != s.shard || b.Base() < s.next || b.End() > s.end {
		return nil, fmt.Errorf("a batch of shard %s, offsets [%d,%d), does not belong here", b.Shard(), b.Base(), b.End())
	}
	return b, nil
}

// step returns the next valid batch, and the offsets that are lost before that batch.
func (s *scanner) step() found {
	if s.pos >= s.bytes {
		return s.finish("the segment ends too early")
	}
	at := s.pos
	b, err := s.at(at)
	if err != nil && at%pageSize != 0 && s.zeroTo(roundUp(at)) {
		// Skip the padding after a run.
		s.pos = roundUp(at)
		return s.step()
	}
	if err != nil {
		if b, at = s.resync(at + 1); b == nil {
			s.pos = s.bytes
			return s.finish(err.Error())
		}
	}
	f := found{batch: b, pos: at}
	if b.Base() > s.next {
		f.lost, f.reason = stream.OffsetRange{Start: s.next, End: b.Base()}, "a batch is missing"
		if err != nil {
			f.reason = err.Error()
		}
	}
	s.next, s.pos = b.End(), at+int64(len(b))
	return f
}

func (s *scanner) finish(reason string) (f found) {
	f.pos = s.bytes
	if s.next < s.end {
		f.lost, f.reason = stream.OffsetRange{Start: s.next, End: s.end}, reason
		s.next = s.end
	}
	return f
}

func (s *scanner) zeroTo(to int64) bool {
	for _, c := range s.load(s.pos, int(to-s.pos)) {
		if c != 0 {
			return false
		}
	}
	return true
}

var batchMagic = binary.LittleEndian.AppendUint32(nil, stream.BatchMagic)

// resync returns the first valid batch at or after position from, and the batch's position.
func (s *scanner) resync(from int64) (stream.Batch, int64) {
	const look = 64 << 10
	for from < s.bytes {
		window := s.load(from, look)
		i := bytes.Index(window, batchMagic)
		if i < 0 {
			from += int64(max(len(window)-3, 1))
			continue
		}
		if b, err := s.at(from + int64(i)); err == nil {
			return b, from + int64(i)
		}
		from += int64(i) + 1
	}
	return nil, s.bytes
}
