package recordlog

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"shardstream/broker/recordlog/iosched"
	"shardstream/broker/recordlog/vfs"
	"shardstream/stream"
)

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
	index *segIndex          // if set, it learns the batches that the scanner passes

	buf    []byte
	bufPos int64
	bad    error // the first read error
	// isCanceled means that a read has given up waiting for the disk. The results of later calls mean nothing.
	isCanceled bool
}

// found is the result of scanner.step: a batch, its position, and the offsets
// that are missing before it. The batch is nil at the end of the segment.
type found struct {
	batch  stream.Batch
	pos    int64
	lost   stream.OffsetRange
	reason string
	unread bool // a read has failed, so the lost records may be intact (I27)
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
			if s.alloc != nil {
				buf = s.alloc(int(size))[:size:size]
			} else {
				buf = make([]byte, size)
			}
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
	f := found{batch: b, pos: at, unread: s.bad != nil}
	if b.Base() > s.next {
		f.lost, f.reason = stream.OffsetRange{Start: s.next, End: b.Base()}, "a batch is missing"
		if err != nil {
			f.reason = err.Error()
		}
	}
	s.next, s.pos = b.End(), at+int64(len(b))
	if s.index != nil {
		s.index.add(b, at)
	}
	return f
}

func (s *scanner) finish(reason string) (f found) {
	f.pos, f.unread = s.bytes, s.bad != nil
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
	for from < s.bytes && !s.isCanceled {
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

func newScanner(file vfs.File, key stream.ReplicaKey, s segment) *scanner {
	return &scanner{
		file: file, shard: key.Shard, pos: int64(s.pos), bytes: s.bytes, next: s.base, end: s.end, chunk: 256 << 10,
	}
}
