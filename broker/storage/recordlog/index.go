package recordlog

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sort"
	"sync"

	"shardstream/broker/storage/recordlog/block"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// A segment has a sparse index, with an entry for about every 64 KiB. An item is a plain batch or a compressed block. A
// sealed segment, which takes no more batches, ends with its index. Until then, its first page has a part of it, the hint.

// indexEntry holds an item's first offset, file position and arrival time.
type indexEntry struct {
	offset stream.Offset
	pos    int64
	ms     int64
}

func entryOf(b stream.Batch, pos int64) indexEntry { return indexEntry{b.Base(), pos, b.Arrival()} }

// index lists some items of a segment by position. It may have gaps, and entries that a cut has made
// wrong, so seek verifies an entry before it uses it.
type index []indexEntry

// segIndex is a segment's index in memory. It gets its entries from the file, from spills, and from readers.
type segIndex struct {
	loaded sync.Once
	mu     sync.Mutex
	idx    index // copied before any change except an append
	hinted int64 // position of the last entry that the file's hint has; 0 if unknown
}

// add indexes an item, unless an entry is less than indexEvery bytes before it.
func (x *segIndex) add(e indexEntry) {
	x.mu.Lock()
	defer x.mu.Unlock()
	i := x.idx.upTo(e.pos)
	if i > 0 && e.pos < x.idx[i-1].pos+indexEvery {
		return
	}
	// Readers use the slice without the lock. Without spare capacity, Insert copies it instead of moving its entries.
	if i < len(x.idx) {
		x.idx = slices.Clip(x.idx)
	}
	x.idx = slices.Insert(x.idx, i, e)
}

// upTo returns the number of entries at or before a position.
func (x index) upTo(pos int64) int {
	return sort.Search(len(x), func(i int) bool { return x[i].pos > pos })
}

// entries returns the index of segment s. The first call reads what the file has of it.
func (f *segFile) entries(s segment) index {
	f.loaded.Do(func() {
		var stored index
		if s.sealed {
			stored, _ = readIndex(f.file, s)
		}
		if stored == nil {
			stored = readHint(f.file)
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		// Spills and readers may have added entries already. Those take precedence, so use only the stored entries before them.
		below := s.bytes
		if len(f.idx) > 0 {
			below = min(below, f.idx[0].pos)
		}
		f.idx = append(stored[:stored.upTo(below-1)], f.idx...)
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.idx[:f.idx.upTo(s.bytes-1)]
}

// seek places a new scanner of segment s at the last indexed item for which before is true.
// A piece is short, and has no index.
func (f *segFile) seek(sc *scanner, s segment, before func(indexEntry) bool) {
	if s.shared != 0 {
		return
	}
	x := f.entries(s)
	sc.index = f.segIndex
	for i := sort.Search(len(x), func(i int) bool { return !before(x[i]) }); i > 0; i-- {
		if e := x[i-1]; before(e) && sc.seesHeader(e) {
			sc.pos, sc.next = e.pos, e.offset
			return
		}
	}
}

// seesHeader reports whether the header of the entry's item is at the entry's position.
func (s *scanner) seesHeader(e indexEntry) bool {
	header := s.headerAt(e.pos)
	if b, isBlock := block.Peek(header); isBlock {
		return b.Base() == e.offset && b.FirstMs() == e.ms
	}
	_, err := stream.PeekBatch(header)
	return err == nil && entryOf(header, e.pos) == e
}

// seekOffset prepares a new scanner of segment s for the batches that end after an offset.
func (f *segFile) seekOffset(sc *scanner, s segment, o stream.Offset) {
	sc.skips = func(b block.Block) bool { return b.End() <= o }
	f.seek(sc, s, func(e indexEntry) bool { return e.offset <= o })
}

// The hint is the index of a segment that is not sealed, so that no reader scans the file after a start.
// It has as many evenly spread entries as fit in the first page, and always the last one. Releases
// without hints ignore it. The layout is: magic "SSH1", length of the entries 4, their CRC32C, and for
// each entry the differences of offset, position and arrival time to the previous entry, as varints.
const (
	hintMagic      = 0x31485353 // "SSH1"
	hintPos        = 512        // the header has its own sector
	hintHeaderSize = 12
)

// unhinted reports whether the index has a newer entry than the file's hint.
func (x *segIndex) unhinted() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.idx) > 0 && x.idx[len(x.idx)-1].pos > max(x.hinted, pageSize)
}

// saveHint writes the hint, if it is outdated. The caller holds Replica.files.
func (f *segFile) saveHint(s segment) error {
	if !f.unhinted() {
		return nil
	}
	x := f.entries(s)
	if len(x) == 0 {
		return nil
	}
	if _, err := f.file.WriteAt(firstPage(f.id.key, s, x), 0); err != nil { // the kernel need not read a whole page first
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hinted = x[len(x)-1].pos
	return nil
}

// firstPage returns a segment's header and hint.
func firstPage(key stream.ReplicaKey, s segment, x index) []byte {
	page := alignedBuffer(pageSize)
	segmentHeader(page, key, s.base, s.created)
	entries := x.encodeHint(0)
	for gap := int64(2 * indexEvery); len(entries) > pageSize-hintPos-hintHeaderSize; gap *= 2 {
		entries = x.encodeHint(gap)
	}
	le := binary.LittleEndian
	le.PutUint32(page[hintPos:], hintMagic)
	le.PutUint32(page[hintPos+4:], uint32(len(entries)))
	le.PutUint32(page[hintPos+8:], crc32.Checksum(entries, castagnoli))
	copy(page[hintPos+hintHeaderSize:], entries)
	return page
}

// encodeHint encodes the last entry, and the first entry in each stretch of gap bytes. With gap 0, it encodes all.
func (x index) encodeHint(gap int64) []byte {
	var e encoder
	var prev indexEntry
	for i, next := range x {
		if gap == 0 || next.pos/gap > prev.pos/gap || i == len(x)-1 {
			e.number(int64(next.offset - prev.offset))
			e.number(next.pos - prev.pos)
			e.number(next.ms - prev.ms)
			prev = next
		}
	}
	return e.b
}

// readHint returns nil if the file has no valid hint.
func readHint(file vfs.File) (x index) {
	page := make([]byte, pageSize)
	_ = vfs.ReadBlocks(file, page, 0) // an unreadable page becomes zeros
	d := decoder{b: page[hintPos:]}
	magic, length, sum := d.u32(), d.count(1), d.u32()
	d.b = d.take(length)
	if d.bad || magic != hintMagic || crc32.Checksum(d.b, castagnoli) != sum {
		return nil
	}
	for e := (indexEntry{}); len(d.b) > 0; x = append(x, e) {
		previous := e.pos
		e = indexEntry{e.offset + stream.Offset(d.number()), e.pos + d.number(), e.ms + d.number()}
		if d.bad || e.pos <= previous || e.pos < pageSize {
			return nil
		}
	}
	return x
}

// encode returns the index as a sealed segment stores it. segment.go has the layout.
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

// readIndex reads the index that follows a sealed segment's items. It reports false if there is no valid one. The limit of 16
// MiB is far above any real index, and keeps a file of the wrong size from causing a huge allocation.
func readIndex(file vfs.File, s segment) (index, bool) {
	at := roundUp(s.bytes)
	size, err := file.Size()
	if err != nil || size <= at || size-at > 1<<24 {
		return nil, false
	}
	b := make([]byte, size-at)
	if _, err := file.ReadAt(b, at); err != nil {
		return nil, false
	}
	return decodeIndex(b, s.bytes)
}
