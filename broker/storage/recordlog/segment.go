package recordlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"sort"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// A segment holds batches of one replica in offset order, in a file named
// after its first offset and its version:
//
//	page 0   header: magic "SSS1", version, stream id 8, replica id 8, shard
//	         number 4, zero 4, base offset 8, creation time ms 8, CRC32C;
//	         from byte 512 on, a hint (see index.go) or zeros
//	page 1   runs of items, back to back; an item is a batch, or a block of
//	         batches (package block); each run is what one spill wrote and is
//	         zero-padded to a whole page, so that a later write never touches
//	         a page that holds synced data
//	page n   in a sealed segment, the index: magic "SSX1", version, number of
//	         entries 4, zero 4, then for each 64 KiB the offset 8, position 8
//	         and arrival time 8 of an item, and the CRC32C of all that
//
// The manifest, not the file size, defines where a segment ends. Later bytes may
// be unsynced, and the journal has their batches. If the index is missing or
// damaged, readers scan the batches.
const (
	segmentMagic      = 0x31535353 // "SSS1"
	indexMagic        = 0x31585353 // "SSX1"
	segmentHeaderSize = 52
	indexHeaderSize   = 16
	indexEntrySize    = 24
	indexEvery        = 64 << 10
)

// segment describes consecutive batches of a replica: one of its own files, or a piece of a shared file.
type segment struct {
	base, end stream.Offset
	bytes     int64  // file position after the last item
	firstMs   int64  // arrival time of the first batch, Unix ms
	lastMs    int64  // arrival time of the last batch, Unix ms
	created   int64  // Unix milliseconds; 0 for a piece
	pos       uint32 // file position of the first item
	shared    uint32 // number of the shared file; 0 for the replica's own file

	// These sizes are estimates after a truncation, and for a segment of an earlier release.
	batchBytes uint32 // size of the batches, as readers get them
	untried    uint32 // the part of batchBytes that is plain, and may shrink in blocks

	version uint8 // counts the rewrites (rewrite.go), so that the copy has another name
	sealed  bool  // the file has its index, and takes no more batches
	// endsInsideBlock means that the last block also has batches that a truncation has removed. They would hide later
	// batches with the same offsets, so the file takes no more.
	endsInsideBlock bool
}

// size returns the bytes that the segment takes in its file.
func (s *segment) size() int64 { return s.bytes - int64(s.pos) }

// expansion returns the bytes of batches for each byte of size, but at least 1.
func (s *segment) expansion() float64 { return max(1, float64(s.batchBytes)/float64(max(1, s.size()))) }

// narrow makes a part of the segment's file the segment.
func (s *segment) narrow(part extent) {
	share := min(1, float64(part.to-part.from)/float64(max(1, s.size())))
	s.batchBytes = uint32(share * float64(s.batchBytes))
	s.untried = uint32(share * float64(s.untried))
	s.pos, s.bytes = uint32(part.from), part.to
}

// fileEnd describes the end of a segment by its last batch.
type fileEnd struct {
	bytes       int64 // file position after the batch's item
	arrival     int64
	insideBlock bool // the batch is not the last one of its block
}

// endAt shortens the segment after a truncation.
func (s *segment) endAt(end fileEnd) {
	s.narrow(extent{int64(s.pos), end.bytes})
	s.lastMs, s.endsInsideBlock = end.arrival, end.insideBlock
}

// sizeFrom estimates the size of the batches from an offset on, by their share of the records.
func (s *segment) sizeFrom(o stream.Offset) int64 {
	if o <= s.base || s.end <= s.base {
		return s.size()
	}
	return int64(float64(s.size()) * float64(s.end-min(o, s.end)) / float64(s.end-s.base))
}

// segID identifies a segment's file.
type segID struct {
	key     stream.ReplicaKey
	base    stream.Offset
	shared  uint32
	version uint8
}

func (s *segment) id(key stream.ReplicaKey) segID {
	if s.shared != 0 {
		return segID{shared: s.shared}
	}
	return segID{key: key, base: s.base, version: s.version}
}

// own returns a replica's segments without the pieces.
func own(segs []segment) []segment {
	return segs[:sort.Search(len(segs), func(i int) bool { return segs[i].shared != 0 })]
}

// lastOwnLocked returns the last segment that is not a piece, or nil.
func (r *Replica) lastOwnLocked() *segment {
	if segs := own(r.segs); len(segs) > 0 {
		return &segs[len(segs)-1]
	}
	return nil
}

func segmentName(base stream.Offset, version uint8) string {
	if version == 0 {
		return fmt.Sprintf("%020d.seg", base)
	}
	return fmt.Sprintf("%020d-%d.seg", base, version)
}

func parseSegmentName(name string) (base stream.Offset, version uint8, ok bool) {
	_, _ = fmt.Sscanf(name, "%d-%d", &base, &version) // the version is optional
	return base, version, segmentName(base, version) == name
}

func (l *Log) replicaDir(key stream.ReplicaKey) string {
	return path.Join(l.cfg.Dir, "shards", key.String())
}

// pathOf returns the path of a segment's file.
func (l *Log) pathOf(key stream.ReplicaKey, s segment) string { return s.path(l.cfg.Dir, key) }

func (s *segment) path(dataDir string, key stream.ReplicaKey) string { return s.id(key).path(dataDir) }

func (id segID) path(dataDir string) string {
	if id.shared != 0 {
		return sharedPath(dataDir, id.shared)
	}
	return path.Join(dataDir, "shards", id.key.String(), segmentName(id.base, id.version))
}

// createSegmentFile returns an empty file for a segment that the replica does not list yet. The caller holds Replica.files.
func (l *Log) createSegmentFile(id segID, mode vfs.Mode) (vfs.File, error) {
	// After a truncation, the name can be that of a superseded file.
	l.forgetSuperseded(func(f *supersededFile) bool { return f.id == id })
	f, err := l.fs.Open(id.path(l.cfg.Dir), vfs.Create|vfs.Write|mode)
	if err != nil {
		return nil, err
	}
	if err := f.Truncate(0); err != nil { // a failed attempt may have left bytes in the file
		return nil, errors.Join(err, f.Close())
	}
	l.cache.forget(id)
	l.syncLater(l.replicaDir(id.key))
	return f, nil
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
