package client

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/cespare/xxhash/v2"
	fastbase64 "github.com/segmentio/asm/base64"
)

// Stamp begins the data of every record of a load, and identifies the record.
type Stamp struct {
	Run    uint64 // random number of the measurement
	Writer uint32
	Key    uint16 // which of the writer's partition keys the record has
	Seq    uint64 // counts the writer's records from 0
	Nanos  int64  // send time, in ns since the load began
}

// StampSize is the size of a stamp, and so of the smallest record, in bytes. It is a
// multiple of 3, so that the base64 text of a stamp needs no padding.
const StampSize = 30

const stampBase64 = StampSize / 3 * 4

func (s Stamp) put(dst []byte) {
	var raw [StampSize]byte
	binary.BigEndian.PutUint64(raw[0:], s.Run)
	binary.BigEndian.PutUint32(raw[8:], s.Writer)
	binary.BigEndian.PutUint16(raw[12:], s.Key)
	binary.BigEndian.PutUint64(raw[14:], s.Seq)
	binary.BigEndian.PutUint64(raw[22:], uint64(s.Nanos))
	base64.StdEncoding.Encode(dst[:stampBase64], raw[:])
}

// Format holds what all records of one measurement have in common.
type Format struct {
	Run      uint64
	tailSize int       // of the base64 text that follows the stamp
	tails    sync.Pool // of *tail
}

// A tail is the memory for the bytes after a stamp.
type tail struct{ raw, text []byte }

// encode writes the base64 text of a record's tail to dst. data begins with the record's stamp, in base64.
func (t *tail) encode(dst, data []byte) {
	Fill(t.raw, xxhash.Sum64(data[:stampBase64]))
	fastbase64.StdEncoding.Encode(dst[:len(t.text)], t.raw)
}

// NewFormat returns the format of records of size bytes, at least StampSize. The bytes after the stamp
// are random, with the stamp as their seed. So no server can compress them, and a reader can check them.
func NewFormat(size int) *Format {
	f := &Format{Run: rand.Uint64(), tailSize: base64.StdEncoding.EncodedLen(size - StampSize)}
	f.tails.New = func() any { return &tail{make([]byte, size-StampSize), make([]byte, f.tailSize)} }
	return f
}

// Read returns the stamp of a record, given its data in base64. ok is false if the
// record belongs to another run.
func (f *Format) Read(data []byte) (s Stamp, ok bool) {
	if len(data) < stampBase64 {
		return Stamp{}, false
	}
	var raw [StampSize]byte
	if _, err := base64.StdEncoding.Decode(raw[:], data[:stampBase64]); err != nil {
		return Stamp{}, false
	}
	s = Stamp{
		Run:    binary.BigEndian.Uint64(raw[0:]),
		Writer: binary.BigEndian.Uint32(raw[8:]),
		Key:    binary.BigEndian.Uint16(raw[12:]),
		Seq:    binary.BigEndian.Uint64(raw[14:]),
		Nanos:  int64(binary.BigEndian.Uint64(raw[22:])),
	}
	return s, s.Run == f.Run
}

// IsCorrupt reports whether the rest of a record differs from what was sent with its stamp. data is in base64.
func (f *Format) IsCorrupt(data []byte) bool {
	if len(data) != stampBase64+f.tailSize {
		return true
	}
	t := f.tails.Get().(*tail)
	defer f.tails.Put(t)
	t.encode(t.text, data)
	return !bytes.Equal(data[stampBase64:], t.text)
}

// PartitionKey returns one of a writer's partition keys. The key always has 14 characters.
func PartitionKey(writer uint32, key uint16) string { return fmt.Sprintf("w%05d-k%06d", writer, key) }

const partitionKeySize = 14

// Put is a prebuilt PutRecord or PutRecords request. Call Next before each send.
type Put struct {
	*Request
	format  *Format
	writer  uint32
	keys    []string // empty if the records have no keys
	data    []int    // offset of each record's data in the body
	key     []int    // offset of each record's partition key in the body
	nextSeq uint64
}

// NewPut returns a PutRecords with batch records, or a PutRecord if batch is 0. The writer has a number of partition keys.
func (t *Target) NewPut(f *Format, streamName string, writer uint32, keys, batch int) *Put {
	p := &Put{format: f, writer: writer}
	for k := range keys {
		p.keys = append(p.keys, PartitionKey(writer, uint16(k)))
	}
	body := fmt.Appendf(nil, `{"StreamName":%q,`, streamName)
	if batch == 0 {
		p.Request = t.NewRequest("PutRecord", append(p.appendRecord(body), '}'))
		return p
	}
	body = append(body, `"Records":[`...)
	for range batch {
		body = append(p.appendRecord(append(body, '{')), "},"...)
	}
	p.Request = t.NewRequest("PutRecords", append(bytes.TrimSuffix(body, []byte(",")), "]}"...))
	return p
}

// appendRecord appends the JSON members of a record, with room for its data and key.
func (p *Put) appendRecord(body []byte) []byte {
	body = append(body, `"Data":"`...)
	p.data = append(p.data, len(body))
	body = append(body, make([]byte, stampBase64+p.format.tailSize)...)
	if len(p.keys) == 0 {
		return append(body, '"')
	}
	body = append(body, `","PartitionKey":"`...)
	p.key = append(p.key, len(body))
	body = append(body, make([]byte, partitionKeySize)...)
	return append(body, '"')
}

// Count returns the number of records in the request.
func (p *Put) Count() int { return len(p.data) }

// SkipTo sets the number of the next record.
func (p *Put) SkipTo(seq uint64) { p.nextSeq = seq }

// Next writes the records with the writer's next numbers, and returns the first of these
// numbers.
func (p *Put) Next(nanos int64) (first uint64) {
	first = p.nextSeq
	body, t := p.Body(), p.format.tails.Get().(*tail)
	defer p.format.tails.Put(t)
	for i := range p.data {
		var key uint16
		if len(p.keys) > 0 {
			key = uint16(p.nextSeq % uint64(len(p.keys)))
			copy(body[p.key[i]:], p.keys[key])
		}
		data := body[p.data[i]:]
		Stamp{p.format.Run, p.writer, key, p.nextSeq, nanos}.put(data)
		t.encode(data[stampBase64:], data)
		p.nextSeq++
	}
	return first
}
