// Package avro reads and writes the Avro files that hold Iceberg's manifests.
//
// Values are nil, bool, int64, []byte, string, []any, Record and Pairs. Floats and fixed values are
// read as their bytes. Avro's own maps and enums are not supported, because manifests have none.
package avro

import (
	"bytes"
	"compress/flate"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
)

const (
	magic    = "Obj\x01"
	syncSize = 16
	// These limits bound the memory that a damaged or hostile file can take.
	maxUnpacked = 64 << 20
	maxSchema   = 32 << 10 // the schemas of manifests and lists have a few KB
	// A decoded value takes about valueBytes besides its content, and a record takes recordBytes more.
	valueBytes, recordBytes = 64, 256
)

// Record holds the values of fields by their Iceberg field id, because engines differ in the names.
type Record map[int]any

// Pairs is one of Iceberg's maps from a column's id to a long or to bytes. It stays encoded, because
// a Record for each pair would take 30 times the memory. The zero value is empty.
type Pairs struct {
	count   int64
	encoded []byte
}

// AddLong appends a pair. All values of p must have one type.
func (p *Pairs) AddLong(key int, value int64) {
	p.count, p.encoded = p.count+1, binary.AppendVarint(binary.AppendVarint(p.encoded, int64(key)), value)
}

// AddBytes is like AddLong.
func (p *Pairs) AddBytes(key int, value []byte) {
	p.AddLong(key, int64(len(value)))
	p.encoded = append(p.encoded, value...)
}

type schema struct {
	Type        string
	LogicalType string
	Size        int
	Items       *schema
	Fields      []field
	union       []schema
}

type field struct {
	ID   int `json:"field-id"`
	Name string
	Type schema
}

func (s *schema) UnmarshalJSON(text []byte) error {
	type plain schema
	switch text[0] {
	case '"':
		return json.Unmarshal(text, &s.Type)
	case '[':
		s.Type = "union"
		return json.Unmarshal(text, &s.union)
	}
	return json.Unmarshal(text, (*plain)(s))
}

// Write returns a file with the records. The schema's unions must have the form ["null", T].
func Write(schemaJSON string, header map[string]string, records []Record) ([]byte, error) {
	var s schema
	if err := json.Unmarshal([]byte(schemaJSON), &s); err != nil {
		return nil, err
	}
	file := binary.AppendVarint([]byte(magic), int64(len(header)+2))
	file = appendBytes(appendBytes(file, "avro.schema"), schemaJSON)
	file = appendBytes(appendBytes(file, "avro.codec"), "deflate")
	for key, value := range header {
		file = appendBytes(appendBytes(file, key), value)
	}
	sync := rand.Text()[:syncSize]
	file = append(append(file, 0), sync...)

	var block bytes.Buffer
	w, _ := flate.NewWriter(&block, flate.BestSpeed) // the level is valid
	for _, r := range records {
		encoded, err := s.append(nil, r)
		if err != nil {
			return nil, err
		}
		_, _ = w.Write(encoded) // a Buffer does not fail
	}
	err := w.Close()
	return append(appendBytes(binary.AppendVarint(file, int64(len(records))), block.Bytes()), sync...), err
}

func appendBytes[T string | []byte](b []byte, value T) []byte {
	return append(binary.AppendVarint(b, int64(len(value))), value...)
}

func (s *schema) append(b []byte, value any) (_ []byte, err error) {
	if s.Type == "union" {
		if value == nil {
			return append(b, 0), nil
		}
		return s.union[1].append(binary.AppendVarint(b, 1), value)
	}
	switch v := value.(type) {
	case bool:
		if s.Type == "boolean" && v {
			return append(b, 1), nil
		} else if s.Type == "boolean" {
			return append(b, 0), nil
		}
	case int64:
		if s.Type == "int" || s.Type == "long" {
			return binary.AppendVarint(b, v), nil
		}
	case string:
		if s.Type == "string" {
			return appendBytes(b, v), nil
		}
	case []byte:
		if s.Type == "bytes" {
			return appendBytes(b, v), nil
		}
	case []any:
		if s.Type == "array" {
			if len(v) > 0 {
				b = binary.AppendVarint(b, int64(len(v)))
			}
			for _, item := range v {
				if b, err = s.Items.append(b, item); err != nil {
					return nil, err
				}
			}
			return append(b, 0), nil
		}
	case Pairs:
		if s.LogicalType == "map" {
			if v.count > 0 {
				b = append(binary.AppendVarint(b, v.count), v.encoded...)
			}
			return append(b, 0), nil
		}
	case Record:
		if s.Type == "record" {
			for _, f := range s.Fields {
				if b, err = f.Type.append(b, v[f.ID]); err != nil {
					return nil, fmt.Errorf("%s: %w", f.Name, err)
				}
			}
			return b, nil
		}
	}
	return nil, fmt.Errorf("%T is not an Avro %s", value, s.Type)
}

var errCorrupt = errors.New("the Avro file is corrupt or too large")

// Read returns the records of a file. It fails if they would take more than about limit bytes of memory.
func Read(file []byte, limit int64) ([]Record, error) {
	d := &decoder{rest: file, room: limit}
	if string(d.take(int64(len(magic)))) != magic {
		return nil, errCorrupt
	}
	header := make(map[string][]byte)
	d.blocks(func() {
		if key, value := string(d.bytes()), d.bytes(); key == "avro.schema" || key == "avro.codec" {
			header[key] = value
		}
	})
	sync := d.take(syncSize)
	var s schema
	if d.err != nil || len(header["avro.schema"]) > maxSchema || json.Unmarshal(header["avro.schema"], &s) != nil || s.Type != "record" {
		return nil, errCorrupt
	}
	var records []Record
	for unpacked := 0; len(d.rest) > 0; {
		count, packed := d.long(), d.bytes()
		if !bytes.Equal(d.take(syncSize), sync) {
			return nil, errCorrupt
		}
		block, err := unpack(string(header["avro.codec"]), packed)
		if err != nil {
			return nil, err
		}
		if unpacked += len(block); unpacked > maxUnpacked {
			return nil, errCorrupt
		}
		next := d.rest
		for d.rest = block; count > 0 && d.err == nil; count-- {
			r, _ := d.value(&s).(Record)
			records = append(records, r)
		}
		if len(d.rest) > 0 {
			d.fail(errCorrupt)
		}
		if d.rest = next; d.err != nil {
			return nil, d.err
		}
	}
	return records, nil
}

func unpack(codec string, packed []byte) ([]byte, error) {
	var r io.Reader
	switch codec {
	case "", "null":
		return packed, nil
	case "deflate":
		r = flate.NewReader(bytes.NewReader(packed))
	case "snappy":
		const checksum = 4
		if size, err := snappy.DecodedLen(packed); err != nil || size > maxUnpacked || len(packed) < checksum {
			return nil, errCorrupt
		}
		return snappy.Decode(nil, packed[:len(packed)-checksum])
	case "zstandard":
		z, err := zstd.NewReader(bytes.NewReader(packed), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxUnpacked))
		if err != nil {
			return nil, err
		}
		defer z.Close()
		r = z
	default:
		return nil, fmt.Errorf("the Avro codec %q is not supported", codec)
	}
	block, err := io.ReadAll(io.LimitReader(r, maxUnpacked+1))
	if len(block) > maxUnpacked {
		return nil, errCorrupt
	}
	return block, err
}

// decoder returns zero values after its first error.
type decoder struct {
	rest []byte
	room int64 // the bytes of memory that further values may take
	err  error
}

func (d *decoder) fail(err error) {
	if d.rest = nil; d.err == nil {
		d.err = err
	}
}

func (d *decoder) take(n int64) (b []byte) {
	if n < 0 || n > int64(len(d.rest)) {
		d.fail(errCorrupt)
		return nil
	}
	b, d.rest = d.rest[:n], d.rest[n:]
	return b
}

func (d *decoder) long() int64 {
	v, n := binary.Varint(d.rest)
	if n <= 0 {
		d.fail(errCorrupt)
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *decoder) bytes() []byte { return d.take(d.long()) }

// reserve reports whether there is room for n more bytes.
func (d *decoder) reserve(n int) bool {
	if d.room -= int64(n); d.room < 0 {
		d.fail(errCorrupt)
	}
	return d.err == nil
}

// keep returns a copy of b, so that a small value does not keep a large block in memory.
func (d *decoder) keep(b []byte) []byte {
	if !d.reserve(len(b)) {
		return nil
	}
	return bytes.Clone(b)
}

// blocks calls item for each item of an array or a map.
func (d *decoder) blocks(item func()) {
	for n := d.long(); n != 0; n = d.long() {
		if n < 0 {
			n = -n
			d.long() // the block's size
		}
		for ; n > 0 && d.err == nil; n-- {
			item()
		}
	}
}

func (d *decoder) pairs(item *schema) (p Pairs) {
	if item == nil || len(item.Fields) != 2 {
		d.fail(errCorrupt)
		return p
	}
	d.blocks(func() {
		before := len(p.encoded)
		if key := int(d.long()); item.Fields[1].Type.Type == "bytes" {
			p.AddBytes(key, d.bytes())
		} else {
			p.AddLong(key, d.long())
		}
		d.reserve(len(p.encoded) - before)
	})
	return p
}

func (d *decoder) value(s *schema) any {
	if s == nil || !d.reserve(valueBytes) {
		d.fail(errCorrupt)
		return nil
	}
	switch s.Type {
	case "null":
	case "boolean":
		return string(d.take(1)) == "\x01"
	case "int", "long":
		return d.long()
	case "float":
		return d.keep(d.take(4))
	case "double":
		return d.keep(d.take(8))
	case "fixed":
		return d.keep(d.take(int64(s.Size)))
	case "bytes":
		return d.keep(d.bytes())
	case "string":
		return string(d.keep(d.bytes()))
	case "union":
		if i := d.long(); i >= 0 && i < int64(len(s.union)) {
			return d.value(&s.union[i])
		}
		d.fail(errCorrupt)
	case "array":
		if s.LogicalType == "map" {
			return d.pairs(s.Items)
		}
		items := []any{}
		d.blocks(func() { items = append(items, d.value(s.Items)) })
		return items
	case "record":
		d.reserve(recordBytes)
		r := make(Record, len(s.Fields))
		for i := range s.Fields {
			r[s.Fields[i].ID] = d.value(&s.Fields[i].Type)
		}
		return r
	default:
		d.fail(fmt.Errorf("the Avro type %q is not supported", s.Type))
	}
	return nil
}
