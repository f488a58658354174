package backup

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"iter"
	"path"
	"strconv"
	"strings"

	"shardstream/broker/replication/archive/chunk"
	"shardstream/internal/bucket"
	"shardstream/internal/rpc"
	"shardstream/stream"
)

// A pack is an object with chunks of one stream from one run. Its name has one of two forms:
//
//	NUMBER_BASE_RUN_SHARD.ERA_CHUNK  a single chunk, whose name is CHUNK
//	NUMBER_BASE_RUN_COUNT_CRC        a shared pack: a table of COUNT entries with that CRC32C, and then their chunks
//
// BASE names the backup that the run continues. So packs with the same base have the records of one period, even if
// several interrupted runs have written them.
type pack struct {
	bucket.Object
	number    uint64
	base, run string
	count     int // of the entries in the table; 0 for a single chunk
	crc       uint32

	pieces  []piece // of a shared pack only after readTable
	content []byte  // from the first piece to the last, after readPieces
	lost    error   // why the pack can't be read
}

// piece is a chunk in a pack.
type piece struct {
	object
	shard, era uint32
}

// entry describes a chunk in the table of a shared pack. The fields are stored in this order, little-endian.
type entry struct {
	Shard, Era            uint32
	From, To              uint64
	LastMs                int64
	CRC, BatchBytes, Size uint32
	Codec                 uint8
}

const (
	entrySize = 45
	// packsAtOnce limits the packs of one stream that are read at once.
	packsAtOnce = 16
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func streamDir(series string, id stream.StreamID) string {
	return fmt.Sprintf("%s%s/%d/", recordsDir, series, id)
}

func packsDir(series string, id stream.StreamID) string { return streamDir(series, id) + "packs/" }

func packName(number uint64, base, run, description string) string {
	return fmt.Sprintf("%020d_%s_%s_%s", number, base, run, description)
}

// describeSingle returns the end of the name of a pack with one chunk.
func describeSingle(p *part, c chunk.Chunk) string {
	return fmt.Sprintf("%d.%d_%s", p.Shard.Number, p.Era, c.Name())
}

// encodeShared returns the end of the name of a shared pack, and its content, which the loan holds.
func encodeShared(loan *rpc.Loan, entries []entry, chunks [][]byte) (description string, content []byte) {
	size := len(entries) * entrySize
	for _, c := range chunks {
		size += len(c)
	}
	content, _ = binary.Append(loan.Take(size)[:0], binary.LittleEndian, entries) // fails only for types without a fixed size
	description = fmt.Sprintf("%d_%08x", len(entries), crc32.Checksum(content, castagnoli))
	for _, c := range chunks {
		content = append(content, c...)
	}
	return description, content
}

// parsePack returns the pack that an object is, or nil.
func parsePack(o bucket.Object) *pack {
	fields := strings.Split(path.Base(o.Key), "_")
	number, err := strconv.ParseUint(fields[0], 10, 64)
	if err != nil || len(fields) != 5 {
		return nil
	}
	p := &pack{Object: o, number: number, base: fields[1], run: fields[2]}
	if c, ok := chunk.Parse(fields[4]); ok {
		p.pieces = []piece{{object: object{Object: o, Chunk: c}}}
		_, err = fmt.Sscanf(fields[3], "%d.%d", &p.pieces[0].shard, &p.pieces[0].era)
	} else {
		_, err = fmt.Sscanf(fields[3]+" "+fields[4]+" ", "%d %x ", &p.count, &p.crc)
	}
	if err != nil || len(p.pieces)+p.count < 1 {
		return nil
	}
	return p
}

// readTable finds the pieces of a shared pack.
func (p *pack) readTable(ctx context.Context, b bucket.Bucket) error {
	if p.count == 0 {
		return nil
	}
	position := int64(p.count) * entrySize
	if position > p.Size {
		return checksumError(p.Key)
	}
	table, err := bucket.GetRange(ctx, b, p.Key, 0, position)
	if err != nil {
		return err
	}
	entries := make([]entry, p.count)
	if _, err := binary.Decode(table, binary.LittleEndian, entries); err != nil || crc32.Checksum(table, castagnoli) != p.crc {
		return checksumError(p.Key)
	}
	pieces := make([]piece, len(entries))
	for i, e := range entries {
		c := chunk.Chunk{From: e.From, To: e.To, LastMs: e.LastMs, CRC: e.CRC, BatchBytes: e.BatchBytes, Codec: stream.Codec(e.Codec)}
		pieces[i] = piece{object{p.Object, c, true, position}, e.Shard, e.Era}
		pieces[i].Size = int64(e.Size)
		position += int64(e.Size)
	}
	if position != p.Size {
		return checksumError(p.Key)
	}
	p.pieces = pieces
	return nil
}

// readPieces downloads the pack's pieces with one request. The caller may have removed some.
func (p *pack) readPieces(ctx context.Context, b bucket.Bucket) (err error) {
	if len(p.pieces) == 0 {
		return nil
	}
	all, last := p.pieces[0].object, p.pieces[len(p.pieces)-1]
	all.Size = last.position + last.Size - all.position
	p.content, err = all.fetch(ctx, b)
	return err
}

// contentOf returns the bytes of a piece, after readPieces.
func (p *pack) contentOf(c piece) []byte {
	if !c.shared {
		return p.content
	}
	return p.content[c.position-p.pieces[0].position:][:c.Size]
}

// packScan reads the packs in a stream's directory, in the order of their numbers.
type packScan struct {
	dir     string
	numbers spans // of the packs to read
	// ahead limits the bytes of the packs that are loaded together. The last of them may exceed it.
	ahead int64
	// load reads what the caller needs of a pack. Several calls run at once, but none while the caller's loop does.
	load func(context.Context, *pack) error
}

// all yields the packs after their load. A pack that is corrupt or refused has that error in its field lost.
func (s packScan) all(ctx context.Context, b bucket.Bucket) iter.Seq2[*pack, error] {
	return func(yield func(*pack, error) bool) {
		if len(s.numbers) == 0 {
			return
		}
		var window []*pack
		var bytes int64
		limit := 2 // grows, because many callers stop early
		flush := func() bool {
			if err := eachUpTo(ctx, window, packsAtOnce, s.loadOne); err != nil {
				yield(nil, err)
				return false
			}
			for _, p := range window {
				if !yield(p, nil) {
					return false
				}
			}
			window, bytes = nil, 0
			limit = min(2*limit, packsAtOnce)
			return true
		}
		for o, err := range list(ctx, b, s.dir, keyBefore(s.dir, s.numbers[0].Start)) {
			if err != nil {
				yield(nil, err)
				return
			}
			p := parsePack(o)
			if p != nil && p.number >= s.numbers.end() {
				break
			}
			if p == nil || !s.numbers.has(p.number) {
				continue
			}
			window, bytes = append(window, p), bytes+p.Size
			if isFull := len(window) == limit || bytes >= s.ahead; isFull && !flush() {
				return
			}
		}
		flush()
	}
}

func (s packScan) loadOne(ctx context.Context, p *pack) error {
	err := s.load(ctx, p)
	if isLost(err) {
		p.lost, p.pieces = err, nil
	}
	return unlessLost(err)
}
