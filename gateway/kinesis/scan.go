package kinesis

import (
	"bytes"
	"errors"
	"slices"
	"unicode/utf8"

	"github.com/segmentio/asm/base64"
)

const (
	// These four repeat constraints of the generated shapes, and must not be looser than those.
	maxEntries  = 500
	maxData     = 10 << 20 // bytes
	maxKeyChars = 256
	maxName     = 128

	// maxScratch is the largest buffer for unescaped strings that a PutScan keeps, in bytes.
	maxScratch = 64 << 10
)

// PutScan decodes the bodies of PutRecord and PutRecords without reflection, and without
// allocations per record. It is reusable. Its fields are valid until the next scan, and
// only while the caller does not change the body.
//
// If a scan returns true, Decode and ValidateKeyless accept the body too, with the same values.
// There is one exception: a scan does not check base64 text. If Blob.AppendTo fails, the
// caller must use Decode and Validate, as if the scan had returned false.
type PutScan struct {
	StreamName, StreamARN     string // "" if absent
	SequenceNumberForOrdering string // PutRecord only; "" if absent
	Entries                   []PutEntry

	// r is the reader of the current body. The readers and the positions in the body are
	// fields because local variables would escape to the heap.
	r                     putReader
	json                  jsonReader
	cbor                  cborReader
	request, list, record token

	// lastName and lastARN cache the latest valid values. They save checks and allocations, because
	// consecutive requests often name the same stream.
	lastName, lastARN string
}

// putReader is a reader that can also read a value whose type the caller knows. If the value has
// another type or an unusual encoding, these methods return false.
type putReader interface {
	reader
	// begin reads the beginning of a list or map.
	begin(t *token, kind tokenKind) bool
	text() ([]byte, bool)
	blob() (Blob, bool)
}

type PutEntry struct {
	PartitionKey    []byte // nil if absent
	ExplicitHashKey []byte // nil if absent; a decimal number that may be 2^128 or more
	Data            Blob
}

// Blob is the encoded data of a record: base64 text in JSON, plain bytes in CBOR.
type Blob struct {
	raw  []byte
	size int
	text bool
}

// Len returns the size of the decoded data in bytes.
func (b Blob) Len() int { return b.size }

// AggregateMagic begins the data of a record in which the KPL has aggregated user records.
const AggregateMagic = "\xf3\x89\x9a\xc2"

// IsAggregate reports whether the decoded data begins with AggregateMagic.
func (b Blob) IsAggregate() bool {
	if !b.text {
		return bytes.HasPrefix(b.raw, []byte(AggregateMagic))
	}
	// The first 30 bits of the magic are "84maw" in base64. Its last two bits, 10, begin the sixth character, which therefore has
	// a value from 32 (g) to 47 (v).
	return len(b.raw) > 5 && string(b.raw[:5]) == "84maw" && 'g' <= b.raw[5] && b.raw[5] <= 'v'
}

var errBase64 = errors.New("kinesis: not base64")

var vectorBase64 = base64.StdEncoding.Strict()

// AppendTo appends the decoded data, Len bytes. It fails if the base64 text is invalid or
// has escapes that the scan did not notice. Decode then returns the exact error, or the
// data.
func (b Blob) AppendTo(dst []byte) ([]byte, error) {
	if !b.text {
		return append(dst, b.raw...), nil
	}
	from, room := len(dst), len(b.raw)/4*3
	dst = slices.Grow(dst, room)
	n, err := vectorBase64.Decode(dst[from:from+room], b.raw)
	// The decoder ignores line breaks, which AWS refuses. The result is then too short.
	if err != nil || n != b.size {
		return dst, errBase64
	}
	return dst[:from+n], nil
}

// ScanPutRecords scans the body of a PutRecords. It returns false if the body is invalid
// or unusual. The caller must then use Decode and Validate.
func (s *PutScan) ScanPutRecords(f Format, body []byte) bool {
	s.reset(f, body)
	return s.object(&s.request, fieldRecords, fieldName|fieldARN, nil) && !s.r.rest()
}

// ScanPutRecord scans the body of a PutRecord, and puts the record into Entries[0]. It
// returns false in the same cases as ScanPutRecords.
func (s *PutScan) ScanPutRecord(f Format, body []byte) bool {
	s.reset(f, body)
	const optional = fieldName | fieldARN | fieldOrdering | fieldKey | fieldHash
	return s.object(&s.request, fieldData, optional, s.addEntry()) && !s.r.rest()
}

// Forget drops what the last scan has found, so that s does not keep the body in memory.
func (s *PutScan) Forget() {
	clear(s.Entries)
	s.reset(JSON, nil)
	if cap(s.json.scratch) > maxScratch {
		s.json.scratch = nil
	}
}

func (s *PutScan) reset(f Format, body []byte) {
	s.StreamName, s.StreamARN, s.SequenceNumberForOrdering = "", "", ""
	s.Entries = s.Entries[:0]
	s.json, s.cbor = jsonReader{b: body, scratch: s.json.scratch[:0]}, cborReader{b: body}
	s.r = &s.json
	if f == CBOR {
		s.r = &s.cbor
	}
}

func (s *PutScan) addEntry() *PutEntry {
	s.Entries = append(s.Entries, PutEntry{})
	return &s.Entries[len(s.Entries)-1]
}

// field is a set of members, one bit each.
type field uint8

const (
	fieldName field = 1 << iota
	fieldARN
	fieldOrdering
	fieldRecords
	fieldData
	fieldKey
	fieldHash
)

// fieldNamed returns the field for a member's name, or 0 if puts have no such member.
func fieldNamed(name []byte) field {
	switch string(name) {
	case "StreamName":
		return fieldName
	case "StreamARN":
		return fieldARN
	case "SequenceNumberForOrdering":
		return fieldOrdering
	case "Records":
		return fieldRecords
	case "Data":
		return fieldData
	case "PartitionKey":
		return fieldKey
	case "ExplicitHashKey":
		return fieldHash
	}
	return 0
}

// object reads a request or a record, and stores the members of a record in e. It returns
// false if a member is missing, repeated, unexpected or invalid.
func (s *PutScan) object(t *token, required, optional field, e *PutEntry) bool {
	if !s.r.begin(t, tokenMap) {
		return false
	}
	unseen := required | optional
	for {
		if more, ok := s.r.more(t); !more {
			return ok && unseen&required == 0
		}
		name, ok := s.r.key()
		f := fieldNamed(name)
		if !ok || unseen&f == 0 || !s.member(f, e) {
			return false
		}
		unseen &^= f
	}
}

func (s *PutScan) records() bool {
	if !s.r.begin(&s.list, tokenList) {
		return false
	}
	for {
		if more, ok := s.r.more(&s.list); !more {
			return ok && len(s.Entries) > 0
		}
		if len(s.Entries) == maxEntries || !s.object(&s.record, fieldData, fieldKey|fieldHash, s.addEntry()) {
			return false
		}
	}
}

// member reads the value of a member, and reports whether the value is valid.
func (s *PutScan) member(f field, e *PutEntry) (ok bool) {
	switch f {
	case fieldRecords:
		return s.records()
	case fieldData:
		e.Data, ok = s.r.blob()
		return ok && e.Data.size <= maxData
	}
	text, ok := s.r.text()
	if !ok {
		return false
	}
	switch f {
	case fieldKey:
		e.PartitionKey = text
		return len(text) > 0 && (len(text) <= maxKeyChars || utf8.RuneCount(text) <= maxKeyChars)
	case fieldHash:
		e.ExplicitHashKey = text
		return validDecimal(text, 39) // the digits that the API's pattern for a hash key allows
	case fieldName:
		if s.lastName == "" || s.lastName != string(text) {
			if !validName(text) {
				return false
			}
			s.lastName = string(text)
		}
		s.StreamName = s.lastName
	case fieldARN:
		if s.lastARN == "" || s.lastARN != string(text) {
			arn := string(text)
			if shapeStreamARN.stringViolations(arn) != nil {
				return false
			}
			s.lastARN = arn
		}
		s.StreamARN = s.lastARN
	case fieldOrdering:
		if !validDecimal(text, 129) { // the digits that the API's pattern for a sequence number allows
			return false
		}
		s.SequenceNumberForOrdering = string(text)
	}
	return true
}

func validName(name []byte) bool {
	for _, c := range name {
		isAlphanumeric := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9')
		if !isAlphanumeric && c != '_' && c != '.' && c != '-' {
			return false
		}
	}
	return len(name) > 0 && len(name) <= maxName
}

// validDecimal reports whether text is a decimal number of 1 to most digits, without leading zeros.
func validDecimal(text []byte, most int) bool {
	hasLeadingZero := len(text) > 1 && text[0] == '0'
	if len(text) == 0 || len(text) > most || hasLeadingZero {
		return false
	}
	for _, c := range text {
		if c < '0' || c > '9' {
			return false
		}
	}
	return true
}
