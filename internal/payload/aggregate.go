// Package payload looks into the data of records: it takes KPL aggregates apart and decodes gzip.
// Data of any other kind costs one comparison of its first bytes.
package payload

import (
	"bytes"
	"crypto/md5"

	"google.golang.org/protobuf/encoding/protowire"

	"shardstream/stream"
)

// AggregateMagic starts every aggregate. A protobuf message and its MD5 follow.
const AggregateMagic = "\xf3\x89\x9a\xc2"

// These field numbers come from the KPL's messages AggregatedRecord and Record.
const (
	fieldKeyTable, fieldHashKeyTable, fieldRecords = 1, 2, 3
	fieldKeyIndex, fieldData                       = 1, 3
)

const (
	// maxKeys bounds the memory for a hostile key table.
	maxKeys = 1 << 16
	// maxKeyBytes is the size of the longest valid partition key in UTF-8.
	maxKeyBytes = 4 * 256
)

// Content is what a producer has put into one stored record.
type Content struct {
	stored  stream.Record
	message []byte // nil unless the record is an aggregate
	keys    [][]byte
}

// LooksAggregated reports whether data starts as an aggregate does.
func LooksAggregated(data []byte) bool { return bytes.HasPrefix(data, []byte(AggregateMagic)) }

// Whole returns a content whose only part is r, even if r is an aggregate.
func Whole(r stream.Record) Content { return Content{stored: r} }

// Open returns the content of a record. It checks a whole aggregate first: data with a wrong MD5, a wrong structure or
// no parts is not an aggregate.
func Open(r stream.Record) Content {
	body, ok := bytes.CutPrefix(r.Data, []byte(AggregateMagic))
	end := len(body) - md5.Size
	if !ok || end < 0 || md5.Sum(body[:end]) != [md5.Size]byte(body[end:]) {
		return Whole(r)
	}
	c, hasParts := Content{message: body[:end]}, false
	ok = eachField(c.message, func(field protowire.Number, value []byte) bool {
		if field == fieldKeyTable && len(c.keys) < maxKeys {
			c.keys = append(c.keys, value)
		}
		return true
	})
	if !ok || !c.eachPart(func(uint32, stream.Record) bool { hasParts = true; return true }) || !hasParts {
		return Whole(r)
	}
	return c
}

// Routable returns the records to put for a copy of a record. The KCL drops a user record whose aggregate is in another
// shard than the user record's own keys select. So an aggregate stays whole only if its key routes all its user records.
func Routable(r stream.Record) Content {
	content := Open(r)
	if content.HasHashKeys() {
		return content
	}
	for _, part := range content.Parts {
		if !bytes.Equal(part.PartitionKey, r.PartitionKey) {
			return content
		}
	}
	return Whole(r)
}

// IsAggregate reports whether the record is a valid aggregate.
func (c Content) IsAggregate() bool { return c.message != nil }

// HasHashKeys reports whether the record is an aggregate that has explicit hash keys for its parts.
func (c Content) HasHashKeys() bool {
	return !eachField(c.message, func(field protowire.Number, _ []byte) bool { return field != fieldHashKeyTable })
}

// Parts yields the user's records with their indexes: those of an aggregate, or else the stored record alone. They share
// its memory. A reader passes them to Gunzip only after its test of the key, which is far cheaper.
func (c Content) Parts(yield func(uint32, stream.Record) bool) {
	if c.IsAggregate() {
		c.eachPart(yield)
	} else {
		yield(0, c.stored)
	}
}

// eachPart visits parts until visit returns false, and reports whether it visited all of them.
func (c Content) eachPart(visit func(uint32, stream.Record) bool) bool {
	keys, count := c.keys, uint32(0)
	return eachField(c.message, func(field protowire.Number, record []byte) bool {
		if field != fieldRecords {
			return true
		}
		var key uint64
		var data []byte
		ok := eachField(record, func(field protowire.Number, value []byte) bool {
			switch field {
			case fieldKeyIndex:
				key, _ = protowire.ConsumeVarint(value)
			case fieldData:
				data = value
			}
			return true
		})
		count++
		return ok && key < uint64(len(keys)) && len(keys[key]) <= maxKeyBytes &&
			visit(count-1, stream.Record{PartitionKey: keys[key], Data: data})
	})
}

// eachField visits the fields of a protobuf message until visit returns false or a field is
// malformed. It reports whether it visited all of them.
func eachField(message []byte, visit func(field protowire.Number, value []byte) bool) bool {
	for len(message) > 0 {
		field, kind, tagSize := protowire.ConsumeTag(message)
		if tagSize < 0 {
			return false
		}
		message = message[tagSize:]
		var value []byte
		var size int
		if kind == protowire.BytesType {
			value, size = protowire.ConsumeBytes(message)
		} else if size = protowire.ConsumeFieldValue(field, kind, message); size >= 0 {
			value = message[:size]
		}
		if size < 0 || !visit(field, value[:len(value):len(value)]) {
			return false
		}
		message = message[size:]
	}
	return true
}
