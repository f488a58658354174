package recordlog

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"sort"

	"shardstream/broker/storage/recordlog/block"
	"shardstream/broker/storage/recordlog/iosched"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// scanner reads a segment's batches in order and verifies their checksums (I14). It is the only reader of blocks.
type scanner struct {
	file  vfs.File
	shard stream.ShardID
	pos   int64         // file position of the next item
	bytes int64         // file position after the last item
	next  stream.Offset // expected first offset of the next batch
	end   stream.Offset // end offset of the segment
	chunk int           // minimum size of a read, in bytes
	reuse bool          // the next step may overwrite a returned batch

	alloc func(n int) []byte     // if set, it replaces make
	index *segIndex              // if set, it learns the items that the scanner passes
	skips func(block.Block) bool // if set, it selects blocks by their headers that the caller does not need

	item     item // the one from which the last batch came
	returned int  // how many of item.batches step has returned

	spaceChunk int    // minimum size of space
	space      []byte // the decompressed blocks; its capacity takes further ones

	buf    []byte
	bufPos int64
	bad    error // the first read error
	// isCanceled means that a read has given up waiting for the disk. The results of later calls mean nothing.
	isCanceled bool
}

// An item is a verified batch or block in a file.
type item struct {
	extent
	batches []stream.Batch // at least one; without those after the segment's end
	end     stream.Offset  // with those after the segment's end
}

// found is the result of scanner.step: a batch, its item's position, and the offsets
// that are missing before it. The batch is nil at the end of the segment.
type found struct {
	batch  stream.Batch
	pos    int64
	lost   stream.OffsetRange
	reason string
	unread bool // a read has failed, so the lost records may be intact (I27)
}

func newScanner(file vfs.File, key stream.ReplicaKey, s segment) *scanner {
	return &scanner{
		file: file, shard: key.Shard, pos: int64(s.pos), bytes: s.bytes, next: s.base, end: s.end, chunk: 256 << 10,
	}
}

func (s *scanner) allocate(size int) []byte {
	if s.alloc == nil {
		return make([]byte, size)
	}
	return s.alloc(size)[:size:size]
}

// load returns n bytes at pos, or fewer at the segment's end.
func (s *scanner) load(pos int64, n int) []byte {
	n = int(min(int64(n), s.bytes-pos))
	if n <= 0 || s.isCanceled {
		return nil
	}
	if at := pos - s.bufPos; at < 0 || at+int64(n) > int64(len(s.buf)) {
		size := min(int64(max(n, s.chunk)), s.bytes-pos)
		buf := s.buf[:0]
		if !s.reuse || int64(cap(buf)) < size { // returned batches may still point into the old buffer
			buf = s.allocate(int(size))
		}
		s.buf, s.bufPos = buf[:size], pos
		err := vfs.ReadBlocks(s.file, s.buf, pos)
		if errors.Is(err, iosched.ErrCanceled) {
			s.isCanceled = true
			return nil
		}
		s.bad = cmp.Or(s.bad, err)
	}
	at := pos - s.bufPos
	return s.buf[at : at+int64(n) : at+int64(n)]
}

// headerAt returns enough bytes for the header of a batch or a block.
func (s *scanner) headerAt(pos int64) []byte {
	return s.load(pos, max(stream.BatchHeaderSize, block.HeaderSize))
}

// peekLength returns the unverified length of the next batch, or 0 if no header of a batch is there.
func (s *scanner) peekLength() int {
	if s.returned < len(s.item.batches) {
		return len(s.item.batches[s.returned])
	}
	header := s.headerAt(s.pos)
	if _, isBlock := block.Peek(header); isBlock {
		return 0
	}
	n, _ := stream.PeekBatch(header)
	return n
}

// readItem makes the item at pos the current one. After an error, no batch is left to return.
func (s *scanner) readItem(pos int64) (err error) {
	list := s.item.batches[:0]
	s.item, s.returned = item{batches: list}, 0
	header := s.headerAt(pos)
	if h, isBlock := block.Peek(header); isBlock {
		err = s.readBlock(pos, h.Len(), list)
	} else {
		err = s.readBatch(pos, header, list)
	}
	if err != nil {
		return cmp.Or(s.bad, err)
	}
	return nil
}

func (s *scanner) readBatch(pos int64, header []byte, list []stream.Batch) error {
	n, err := stream.PeekBatch(header)
	if err != nil {
		return err
	}
	b, err := stream.CheckBatch(s.load(pos, n))
	if err != nil {
		return err
	}
	if b.Shard() != s.shard || b.Base() < s.next || b.End() > s.end {
		return misplaced(b.Shard(), b.Base(), b.End())
	}
	s.item = item{extent{pos, pos + int64(n)}, append(list, b), b.End()}
	return nil
}

func (s *scanner) readBlock(pos int64, length int, list []stream.Batch) error {
	b, err := block.Check(s.load(pos, length))
	if err != nil {
		return err
	}
	if b.Shard() != s.shard || b.Base() < s.next || b.Base() >= s.end {
		return misplaced(b.Shard(), b.Base(), b.End())
	}
	list, err = b.Decompress(list, s.takeSpace(b.DecompressSpace()))
	if err != nil {
		return err
	}
	// A truncation can end a segment inside its last block.
	visible := sort.Search(len(list), func(i int) bool { return list[i].End() > s.end })
	if visible == 0 {
		return misplaced(b.Shard(), b.Base(), b.End())
	}
	s.item = item{extent{pos, pos + int64(length)}, list[:visible], b.End()}
	return nil
}

func misplaced(shard stream.ShardID, base, end stream.Offset) error {
	return fmt.Errorf("a batch of shard %s, offsets [%d,%d), does not belong here", shard, base, end)
}

// takeSpace returns memory for the batches of a block.
func (s *scanner) takeSpace(n int) []byte {
	if s.reuse {
		s.space = s.space[:0]
	}
	if cap(s.space)-len(s.space) < n {
		s.space = s.allocate(max(n, s.spaceChunk))[:0]
	}
	from := len(s.space)
	s.space = s.space[:from+n]
	return s.space[from:]
}

// skipBlock passes over the next item without decompressing it, if it is an intact block that the caller does not need.
func (s *scanner) skipBlock() bool {
	if s.skips == nil {
		return false
	}
	header, isBlock := block.Peek(s.headerAt(s.pos))
	if !isBlock || !s.skips(header) {
		return false
	}
	b, err := block.Check(s.load(s.pos, header.Len()))
	if err != nil || b.Shard() != s.shard || b.Base() != s.next || b.End() > s.end {
		return false
	}
	s.learn(indexEntry{b.Base(), s.pos, b.FirstMs()})
	s.next, s.pos = b.End(), s.pos+int64(len(b))
	return true
}

func (s *scanner) learn(e indexEntry) {
	if s.index != nil {
		s.index.add(e)
	}
}

// step returns the next valid batch, and the offsets that are lost before that batch.
func (s *scanner) step() found {
	reason := "a batch is missing"
	if s.returned == len(s.item.batches) {
		passed, ok := s.nextItem()
		if !ok {
			return s.finish(cmp.Or(passed, "the segment ends too early"))
		}
		reason = cmp.Or(passed, reason)
	}
	b := s.item.batches[s.returned]
	s.returned++
	f := found{batch: b, pos: s.item.from, unread: s.bad != nil}
	if b.Base() > s.next {
		f.lost, f.reason = stream.OffsetRange{Start: s.next, End: b.Base()}, reason
	}
	s.next = b.End()
	return f
}

// nextItem reads the next valid item, and reports whether there is one. If it passes invalid bytes, it says what is wrong with them.
func (s *scanner) nextItem() (passed string, ok bool) {
	for s.pos < s.bytes {
		if s.skipBlock() {
			continue
		}
		err := s.readItem(s.pos)
		if err != nil && s.isAtPadding() {
			s.pos = roundUp(s.pos)
			continue
		}
		if err != nil {
			passed = err.Error()
			if !s.resync(s.pos + 1) {
				s.pos = s.bytes
				break
			}
		}
		s.pos = s.item.to
		s.learn(entryOf(s.item.batches[0], s.item.from))
		return passed, true
	}
	return passed, false
}

// finish returns the result of step at the segment's end. The offsets that the scanner has not seen are lost, for the given
// reason.
func (s *scanner) finish(reason string) (f found) {
	f.pos, f.unread = s.bytes, s.bad != nil
	if s.next < s.end {
		f.lost, f.reason = stream.OffsetRange{Start: s.next, End: s.end}, reason
		s.next = s.end
	}
	return f
}

// isAtPadding reports whether the scanner is at the zeros that pad a spill to a whole page. Padding never begins at a page
// boundary, so zeros there are damage.
func (s *scanner) isAtPadding() bool {
	for _, c := range s.load(s.pos, int(roundUp(s.pos)-s.pos)) {
		if c != 0 {
			return false
		}
	}
	return s.pos%pageSize != 0
}

// endHere describes a segment that ends with the batch that step has just returned.
func (s *scanner) endHere() fileEnd {
	return fileEnd{bytes: s.item.to, arrival: s.item.batches[s.returned-1].Arrival(), insideBlock: s.next < s.item.end}
}

// batchBytesFromHere returns a lower bound of the size of a segment's batches, from the one that step has just returned on.
// It is exact if a block follows soon. Otherwise it takes the rest of the file for plain. The scanner can't be used afterwards.
func (s *scanner) batchBytesFromHere(of segment) int64 {
	bytes := sizeOf(s.item.batches[s.returned-1:])
	for until := s.pos + indexEvery; s.pos < min(until, s.bytes); {
		header := s.headerAt(s.pos)
		if h, isBlock := block.Peek(header); isBlock {
			if next, err := block.Check(s.load(s.pos, h.Len())); err == nil {
				// A block's header says how many bytes of batches precede it, and so how many remain.
				return bytes + max(0, int64(of.batchBytes)-next.BytesBefore())
			}
			break
		}
		if n, err := stream.PeekBatch(header); err == nil {
			bytes, s.pos = bytes+int64(n), s.pos+int64(n)
		} else if s.isAtPadding() {
			s.pos = roundUp(s.pos)
		} else {
			break
		}
	}
	return bytes + max(0, s.bytes-s.pos)
}

var batchMagic = binary.LittleEndian.AppendUint32(nil, stream.BatchMagic)

// resync reads the first valid item at or after position from, and reports whether there is one.
func (s *scanner) resync(from int64) bool {
	const look = 64 << 10
	for from < s.bytes && !s.isCanceled {
		window := s.load(from, look)
		i := indexOfMagic(window)
		if i < 0 {
			// The windows overlap by 3 bytes, because a magic of 4 bytes can span two of them.
			from += int64(max(len(window)-3, 1))
			continue
		}
		if s.readItem(from+int64(i)) == nil {
			return true
		}
		from += int64(i) + 1
	}
	return false
}

// indexOfMagic returns the first position at which a batch or a block may begin, or -1.
func indexOfMagic(window []byte) int {
	batchAt := bytes.Index(window, batchMagic)
	if batchAt >= 0 {
		window = window[:batchAt]
	}
	if blockAt := bytes.Index(window, []byte(block.Magic)); blockAt >= 0 {
		return blockAt
	}
	return batchAt
}
