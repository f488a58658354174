package recordlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"sort"
	"strconv"

	"shardstream/stream"
)

// A segment holds batches of one replica in offset order, in a file named
// after its first offset:
//
//	page 0   header: magic "SSS1", version, stream id 8, replica id 8, shard
//	         number 4, zero 4, base offset 8, creation time ms 8, CRC32C;
//	         from byte 512 on, a hint (see index.go) or zeros
//	page 1   runs of batches, back to back; each run is what one spill wrote
//	         and is zero-padded to a whole page, so that a later write
//	         never touches a page that holds synced data
//	page n   in a sealed segment, the index: magic "SSX1", version, number of
//	         entries 4, zero 4, then for each 64 KiB the offset 8, position 8
//	         and arrival time 8 of a batch, and the CRC32C of all that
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
	bytes     int64  // file position after the last batch
	firstMs   int64  // arrival time of the first batch, Unix ms
	lastMs    int64  // arrival time of the last batch, Unix ms
	created   int64  // Unix milliseconds; 0 for a piece
	pos       uint32 // file position of the first batch
	shared    uint32 // number of the shared file; 0 for the replica's own file
	sealed    bool   // the file takes no more batches
}

func (s *segment) size() int64 { return s.bytes - int64(s.pos) }

// sizeFrom estimates the size of the batches from an offset on, by their share of the records.
func (s *segment) sizeFrom(o stream.Offset) int64 {
	if o <= s.base || s.end <= s.base {
		return s.size()
	}
	return int64(float64(s.size()) * float64(s.end-min(o, s.end)) / float64(s.end-s.base))
}

// segID identifies a segment's file.
type segID struct {
	key    stream.ReplicaKey
	base   stream.Offset
	shared uint32
}

func (s *segment) id(key stream.ReplicaKey) segID {
	if s.shared != 0 {
		return segID{shared: s.shared}
	}
	return segID{key: key, base: s.base}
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

// pathOf returns the path of a segment's file.
func (l *Log) pathOf(key stream.ReplicaKey, s segment) string { return s.path(l.cfg.Dir, key) }

func (s *segment) path(dataDir string, key stream.ReplicaKey) string {
	if s.shared != 0 {
		return sharedPath(dataDir, s.shared)
	}
	return path.Join(dataDir, "shards", key.String(), segmentName(s.base))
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
