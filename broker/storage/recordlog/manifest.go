package recordlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path"

	"golang.org/x/sys/unix"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// The manifest lists the replicas with their epochs, damage and synced segments.
// It also names the journal file at which recovery begins. Each checkpoint
// replaces the whole manifest. There are two copies, so that one flipped bit
// cannot stop a node. The layout, with sizes in bytes, is:
//
//	magic "SSM1", version, length of the file 8, CRC32C of all but itself, then
//	journal uuid 16, first file 8, number of its first frame 8, replicas 4,
//	and each replica (see putReplica)
//
// Version 2 is that of a log that may use shared files, and version 3 that of a log that may also use blocks. They differ
// in the segments (see putSegments).
const (
	sharedVersion  = 2
	blocksVersion  = 3
	manifestMagic  = 0x314d5353 // "SSM1"
	manifestHeader = 20
)

var manifestNames = [2]string{"MANIFEST", "MANIFEST.copy"}

type manifest struct {
	version    uint32
	uuid       [16]byte
	firstFile  uint64
	firstFrame uint64
	replicas   []replicaMeta

	stored     []byte            // the copy that readManifest has decoded
	superseded []*supersededFile // of a snapshot: the files to delete once it is durable
}

type replicaMeta struct {
	key            stream.ReplicaKey
	epoch          stream.Epoch
	start          stream.Offset
	flushed        stream.Offset // recovery takes batches at or after this offset from the journal
	end            stream.Offset
	startMs        int64
	lastMs         int64
	hw             stream.Offset
	lastTruncation uint64 // journal frame of the last cut or Restart, or the last lost frame, that this entry includes
	epochs         []EpochStart
	holes          []stream.OffsetRange
	corruption     []Corruption
	segs           []segment
}

type encoder struct{ b []byte }

func (e *encoder) u32(v uint32)   { e.b = binary.LittleEndian.AppendUint32(e.b, v) }
func (e *encoder) u64(v uint64)   { e.b = binary.LittleEndian.AppendUint64(e.b, v) }
func (e *encoder) number(v int64) { e.b = binary.AppendVarint(e.b, v) }
func (e *encoder) text(s string) {
	e.u32(uint32(len(s)))
	e.b = append(e.b, s...)
}

func (e *encoder) putRange(r stream.OffsetRange) {
	e.u64(uint64(r.Start))
	e.u64(uint64(r.End))
}

func (e *encoder) putKey(key stream.ReplicaKey) {
	e.u64(uint64(key.Shard.Stream))
	e.u32(key.Shard.Number)
	e.u64(uint64(key.Replica))
}

func (e *encoder) putReplica(m *replicaMeta, version uint32) {
	e.putKey(m.key)
	e.u32(uint32(m.epoch))
	e.u64(uint64(m.start))
	e.u64(uint64(m.flushed))
	e.u64(uint64(m.end))
	e.u64(uint64(m.startMs))
	e.u64(uint64(m.lastMs))
	e.u64(uint64(m.hw))
	e.u64(m.lastTruncation)
	e.u32(uint32(len(m.epochs)))
	e.u32(uint32(len(m.holes)))
	e.u32(uint32(len(m.corruption)))
	e.u32(uint32(len(m.segs)))
	for _, s := range m.epochs {
		e.u32(uint32(s.Epoch))
		e.u64(uint64(s.First))
	}
	for _, h := range m.holes {
		e.putRange(h)
	}
	for i := range m.corruption {
		d := &m.corruption[i]
		e.putRange(d.Range)
		e.u64(uint64(d.Pos))
		e.u64(uint64(d.AfterMs))
		e.u64(uint64(d.BeforeMs))
		e.text(d.File)
		e.text(d.Reason)
	}
	if version >= sharedVersion {
		e.putSegments(m.segs, version)
		return
	}
	for _, s := range m.segs {
		e.u64(uint64(s.base))
		e.u64(uint64(s.end))
		e.u64(uint64(s.bytes))
		e.u64(uint64(s.firstMs))
		e.u64(uint64(s.lastMs))
		e.u64(uint64(s.created))
		e.u32(uint32(bit(s.sealed)))
	}
}

func bit(set bool) int64 {
	if set {
		return 1
	}
	return 0
}

// putSegments writes varints, mostly differences, because a node can have half a million pieces.
func (e *encoder) putSegments(segs []segment, version uint32) {
	var prev segment
	for _, s := range segs {
		e.number(int64(s.base - prev.end))
		e.number(int64(s.end - s.base))
		e.number(s.size())
		e.number(s.firstMs - prev.lastMs)
		e.number(s.lastMs - s.firstMs)
		e.number(int64(s.shared))
		if s.shared != 0 {
			e.number(int64(s.pos))
		} else {
			e.number(s.created - s.firstMs)
			e.number(bit(s.sealed))
		}
		if version >= blocksVersion {
			e.number(int64(s.batchBytes) - s.size())
			e.number(int64(s.untried))
			e.number(int64(s.version)<<1 | bit(s.endsInsideBlock))
		}
		prev = s
	}
}

// minSegment is the smallest size of what putSegments writes for a segment, in bytes.
const minSegment = 7

func (d *decoder) segments(segs []segment, version uint32) {
	var prev segment
	for i := range segs {
		s := segment{base: prev.end + stream.Offset(d.number()), pos: pageSize}
		s.end = s.base + stream.Offset(d.number())
		size := d.number()
		s.firstMs = prev.lastMs + d.number()
		s.lastMs = s.firstMs + d.number()
		if s.shared = uint32(d.number()); s.shared != 0 {
			s.pos = uint32(d.number())
		} else {
			s.created, s.sealed = s.firstMs+d.number(), d.number() == 1
		}
		s.bytes = int64(s.pos) + size
		s.assumePlain()
		if version >= blocksVersion {
			s.batchBytes, s.untried = uint32(size+d.number()), uint32(d.number())
			both := d.number()
			s.version, s.endsInsideBlock = uint8(both>>1), both&1 == 1
		}
		segs[i], prev = s, s
	}
}

// assumePlain sets the sizes that a manifest before blocksVersion lacks.
func (s *segment) assumePlain() { s.batchBytes, s.untried = uint32(s.size()), uint32(s.size()) }

func (m *manifest) encode() []byte {
	size := pageSize // an estimate, which saves most copies
	for i := range m.replicas {
		// Allow for a few epochs, and for varints of three bytes.
		size += minReplica + 32 + 3*minSegment*len(m.replicas[i].segs)
	}
	e := encoder{make([]byte, manifestHeader, size)}
	e.b = append(e.b, m.uuid[:]...)
	e.u64(m.firstFile)
	e.u64(m.firstFrame)
	e.u32(uint32(len(m.replicas)))
	for i := range m.replicas {
		e.putReplica(&m.replicas[i], m.version)
	}
	putManifestHeader(e.b, m.version)
	return e.b
}

func putManifestHeader(b []byte, version uint32) {
	le := binary.LittleEndian
	le.PutUint32(b[0:], manifestMagic)
	le.PutUint32(b[4:], version)
	le.PutUint64(b[8:], uint64(len(b)))
	le.PutUint32(b[16:], manifestSum(b))
}

func manifestSum(b []byte) uint32 {
	return crc32.Update(crc32.Checksum(b[:16], castagnoli), castagnoli, b[manifestHeader:])
}

// A decoder consumes b. After the first error, it sets bad and returns meaningless values, so a caller checks only once, at the
// end.
type decoder struct {
	b   []byte
	bad bool
}

// take consumes n bytes. After an error, it returns up to 16 zeros, which is enough for the largest field of a fixed size, the
// uuid.
func (d *decoder) take(n int) []byte {
	if d.bad || n < 0 || n > len(d.b) {
		d.bad = true
		return make([]byte, 16)[:min(max(n, 0), 16)]
	}
	b := d.b[:n]
	d.b = d.b[n:]
	return b
}

func (d *decoder) u32() uint32 { return binary.LittleEndian.Uint32(d.take(4)) }
func (d *decoder) u64() uint64 { return binary.LittleEndian.Uint64(d.take(8)) }
func (d *decoder) offset() stream.Offset {
	return stream.Offset(d.u64())
}

func (d *decoder) number() int64 {
	v, n := binary.Varint(d.b)
	d.bad = d.bad || n <= 0
	d.take(n)
	return v
}

// count reads the length of a list whose elements take at least size bytes. It
// rejects a length that exceeds the input, to prevent a huge allocation.
func (d *decoder) count(size int) int {
	n := int(d.u32())
	if n > len(d.b)/size {
		d.bad = true
		return 0
	}
	return n
}

func (d *decoder) text() string {
	n := d.count(1)
	return string(d.take(n)[:n])
}

func (d *decoder) offsets() stream.OffsetRange {
	start := d.offset()
	return stream.OffsetRange{Start: start, End: d.offset()}
}

func (d *decoder) key() (key stream.ReplicaKey) {
	key.Shard.Stream = stream.StreamID(d.u64())
	key.Shard.Number = d.u32()
	key.Replica = stream.ReplicaID(d.u64())
	return key
}

func (d *decoder) replica(version uint32) (m replicaMeta) {
	m.key = d.key()
	m.epoch = stream.Epoch(d.u32())
	m.start, m.flushed, m.end = d.offset(), d.offset(), d.offset()
	m.startMs, m.lastMs = int64(d.u64()), int64(d.u64())
	m.hw, m.lastTruncation = d.offset(), d.u64()
	// The arguments of count are the least bytes that putReplica writes for one element.
	m.epochs = make([]EpochStart, d.count(12))
	m.holes = make([]stream.OffsetRange, d.count(16))
	m.corruption = make([]Corruption, d.count(48))
	m.segs = make([]segment, d.count(minSegment))
	for i := range m.epochs {
		m.epochs[i] = EpochStart{stream.Epoch(d.u32()), d.offset()}
	}
	for i := range m.holes {
		m.holes[i] = d.offsets()
	}
	for i := range m.corruption {
		x := &m.corruption[i]
		x.Key, x.Range = m.key, d.offsets()
		x.Pos, x.AfterMs, x.BeforeMs = int64(d.u64()), int64(d.u64()), int64(d.u64())
		x.File, x.Reason = d.text(), d.text()
	}
	if version >= sharedVersion {
		d.segments(m.segs, version)
		return m
	}
	for i := range m.segs {
		s := &m.segs[i]
		s.pos = pageSize
		s.base, s.end, s.bytes = d.offset(), d.offset(), int64(d.u64())
		s.firstMs, s.lastMs, s.created = int64(d.u64()), int64(d.u64()), int64(d.u64())
		s.sealed = d.u32() == 1
		s.assumePlain()
	}
	return m
}

// minReplica is the smallest size of a replica's manifest entry, in bytes.
const minReplica = 96

// decodeManifest reads a manifest. Errors have Kind Corrupt, or Unavailable for a newer format
// version.
func decodeManifest(b []byte) (*manifest, error) {
	const op = "recordlog.Open"
	le := binary.LittleEndian
	if len(b) < manifestHeader || le.Uint32(b) != manifestMagic || le.Uint64(b[8:]) != uint64(len(b)) ||
		manifestSum(b) != le.Uint32(b[16:]) {
		return nil, stream.Errorf(stream.Corrupt, op, "the manifest fails its checksum")
	}
	v := le.Uint32(b[4:])
	if v < formatVersion {
		return nil, stream.Errorf(stream.Corrupt, op, "the manifest has version %d", v)
	}
	if v > blocksVersion {
		return nil, stream.Errorf(stream.Unavailable, op, "the manifest has version %d, written by a newer shardstream", v)
	}
	d := decoder{b: b[manifestHeader:]}
	m := &manifest{version: v}
	copy(m.uuid[:], d.take(16))
	m.firstFile, m.firstFrame = d.u64(), d.u64()
	n := d.count(minReplica)
	m.replicas = make([]replicaMeta, 0, n)
	for range n {
		m.replicas = append(m.replicas, d.replica(v))
	}
	if d.bad || len(d.b) != 0 {
		return nil, stream.Errorf(stream.Corrupt, op, "the manifest is malformed")
	}
	return m, nil
}

// readManifest returns the manifest and the paths of its damaged copies. It
// returns nil without an error if neither copy exists.
func readManifest(fsys vfs.FS, dir string) (m *manifest, corrupt []string, err error) {
	var first error
	for _, name := range manifestNames {
		name = path.Join(dir, name)
		b, err := readFile(fsys, name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil && !errors.Is(err, unix.EIO) {
			return nil, nil, err // only EIO can be a bad sector
		}
		var got *manifest
		if err == nil {
			got, err = decodeManifest(b)
		}
		if errors.Is(err, stream.Unavailable) {
			return nil, nil, err
		}
		if err != nil {
			corrupt = append(corrupt, name)
			if first == nil {
				first = fmt.Errorf("%s: %w", name, err)
			}
			continue
		}
		// Prefer the first copy, which a checkpoint writes first. The second copy is safe too: a
		// checkpoint writes both copies before it frees journal files.
		if m == nil {
			m, got.stored = got, b
		}
	}
	if m == nil && first != nil {
		return nil, corrupt, first
	}
	return m, corrupt, nil
}

// mendManifest rewrites each copy of the manifest that differs from good, the copy that recovery uses.
// Recovery is about to reuse journal files that an outdated copy would need.
func mendManifest(fsys vfs.FS, dir string, good []byte) error {
	for _, name := range manifestNames {
		if b, err := readFile(fsys, path.Join(dir, name)); err == nil && bytes.Equal(b, good) {
			continue
		}
		if err := replaceFile(fsys, dir, name, good); err != nil && !vfs.IsNoSpace(err) {
			return err
		}
	}
	return nil
}

func readFile(fsys vfs.FS, name string) (_ []byte, err error) {
	f, err := fsys.Open(name, vfs.ReadOnly)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	b := make([]byte, size)
	if n, err := f.ReadAt(b, 0); err != nil && !(errors.Is(err, io.EOF) && n == len(b)) {
		return nil, err
	}
	return b, nil
}

// writeManifest durably replaces both copies of the manifest.
func writeManifest(fsys vfs.FS, dir string, m *manifest) error {
	b := m.encode()
	for _, name := range manifestNames {
		if err := replaceFile(fsys, dir, name, b); err != nil {
			return err
		}
	}
	return nil
}

// replaceFile replaces a file atomically and durably.
func replaceFile(fsys vfs.FS, dir, name string, content []byte) error {
	tmp := path.Join(dir, name+".tmp")
	f, err := fsys.Open(tmp, vfs.Create|vfs.Write)
	if err != nil {
		return err
	}
	if err = f.Truncate(0); err == nil {
		_, err = f.WriteAt(content, 0)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, fsys.Remove(tmp))
	}
	if err := fsys.Rename(tmp, path.Join(dir, name)); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}
