// Package payload looks into the data of records: it takes KPL aggregates apart and decodes gzip.
// Data of any other kind costs one comparison of its first bytes.
package payload

import (
	"bytes"
	"crypto/md5"
	"iter"

	"google.golang.org/protobuf/encoding/protowire"
)

// AggregateMagic starts every aggregate. A protobuf message and its MD5 follow.
const AggregateMagic = "\xf3\x89\x9a\xc2"

// These field numbers come from the KPL's messages AggregatedRecord and Record.
const (
	fieldKeyTable, fieldRecords = 1, 3
	fieldKeyIndex, fieldData    = 1, 3
)

const (
	// maxKeys bounds the memory for a hostile key table.
	maxKeys = 1 << 16
	// maxKeyBytes is the size of the longest valid partition key in UTF-8.
	maxKeyBytes = 4 * 256
)

// Part is one of the user's records in an aggregate. Key and Data point into the aggregate.
type Part struct{ Key, Data []byte }

// Parts returns the parts of a KPL aggregate in their order. It checks the whole aggregate first:
// data with a wrong MD5, a wrong structure or no parts is not an aggregate, and yields nothing.
func Parts(data []byte) (parts iter.Seq[Part], isAggregate bool) {
	body, ok := bytes.CutPrefix(data, []byte(AggregateMagic))
	end := len(body) - md5.Size
	if !ok || end < 0 || md5.Sum(body[:end]) != [md5.Size]byte(body[end:]) {
		return noParts, false
	}
	return split(body[:end])
}

func noParts(func(Part) bool) {}

func split(message []byte) (iter.Seq[Part], bool) {
	var keys [][]byte
	ok := eachField(message, func(field protowire.Number, value []byte) bool {
		if field == fieldKeyTable && len(keys) < maxKeys {
			keys = append(keys, value)
		}
		return true
	})
	count := 0
	if !ok || !eachPart(message, keys, func(Part) bool { count++; return true }) || count == 0 {
		return noParts, false
	}
	return func(yield func(Part) bool) { eachPart(message, keys, yield) }, true
}

// eachPart visits parts until visit returns false, and reports whether it visited all of them.
func eachPart(message []byte, keys [][]byte, visit func(Part) bool) bool {
	return eachField(message, func(field protowire.Number, record []byte) bool {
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
		return ok && key < uint64(len(keys)) && len(keys[key]) <= maxKeyBytes && visit(Part{Key: keys[key], Data: data})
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
