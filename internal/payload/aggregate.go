package payload

import (
	"bytes"
	"crypto/md5"

	"google.golang.org/protobuf/encoding/protowire"

	"shardstream/stream"
)

// The Kinesis Producer Library (KPL) packs several user records into one stored record, an aggregate. Its protobuf message has a
// table of partition keys, a table of explicit hash keys, and the entries, each with its data and indexes into the tables. This
// package calls those user records parts.
//
// The KPL fills an aggregate with the user records for one shard. If the shard is split meanwhile, the aggregate lands in a child
// that owns only some of its keys. The KPL notices that and sends the user records again. The first aggregate is then called
// resent, and readers must skip it to avoid duplicates.

// AggregateMagic starts every aggregate. A protobuf message and its MD5 follow.
const AggregateMagic = "\xf3\x89\x9a\xc2"

// kplKey is the partition key that the KPL gives each aggregate. It routes the aggregate by an explicit hash key.
const kplKey = "a"

// These field numbers come from the KPL's messages AggregatedRecord and Record.
const (
	fieldKeyTable, fieldHashKeyTable, fieldRecords = 1, 2, 3
	fieldKeyIndex, fieldHashKeyIndex, fieldData    = 1, 2, 3
)

const (
	// maxKeys bounds the memory for a hostile key table.
	maxKeys = 1 << 16
	// maxKeyBytes is the size of the longest valid partition key in UTF-8.
	maxKeyBytes = 4 * 256
)

// Content is what a producer has put into one stored record.
type Content struct {
	whole   UserRecord // the only part, unless the record is an aggregate
	message []byte     // nil unless the record is an aggregate
	// The tables of the aggregate.
	keys, hashKeys [][]byte
	resent         bool
}

// entry is a user record as an aggregate has it.
type entry struct {
	key, hashKey uint64 // indexes in the tables
	hasHashKey   bool
	data         []byte
}

// LooksAggregated reports whether data starts as an aggregate does.
func LooksAggregated(data []byte) bool {
	return len(data) >= len(AggregateMagic) && string(data[:len(AggregateMagic)]) == AggregateMagic
}

// Whole returns a content whose only part is s, even if s is an aggregate.
func Whole(s Stored) Content { return Content{whole: UserRecord{Key: s.Key, Data: s.Data}} }

// Open is the first step of Decoder.Decode. It is enough for readers that pass the bytes of user records on.
// It checks a whole aggregate first: data with a wrong MD5, a wrong structure or no parts is not an aggregate.
func Open(s Stored) Content {
	c, ok := parse(s.Data)
	if !ok || !c.hasChecksumOf(s.Data) {
		return Whole(s)
	}
	c.resent = mayBeFromKPL(s) && c.straddles(s.Shard)
	return c
}

// parse reports whether data has the structure of an aggregate with at least one part. It does not verify the checksum.
func parse(data []byte) (c Content, ok bool) {
	body, ok := bytes.CutPrefix(data, []byte(AggregateMagic))
	if !ok || len(body) < md5.Size {
		return Content{}, false
	}
	c.message = body[:len(body)-md5.Size]
	ok = eachField(c.message, func(field protowire.Number, value []byte) bool {
		switch {
		case field == fieldKeyTable && len(c.keys) < maxKeys:
			c.keys = append(c.keys, value)
		case field == fieldHashKeyTable && len(c.hashKeys) < maxKeys:
			c.hashKeys = append(c.hashKeys, value)
		}
		return true
	})
	hasParts := false
	ok = ok && c.eachEntry(func(entry) bool { hasParts = true; return true })
	return c, ok && hasParts
}

// hasChecksumOf reports whether the aggregate that c was parsed from ends with the MD5 of its message.
func (c *Content) hasChecksumOf(data []byte) bool {
	sum := md5.Sum(c.message)
	return bytes.HasSuffix(data, sum[:])
}

// IsResent reports whether s is an aggregate that the KPL has sent again, because a reshard has moved some of its keys to
// another shard. The KCL drops such an aggregate too. An aggregate that may be the only copy of a user record is kept: other
// libraries and tools that copy records never resend, and on AWS, some KPL versions resend only a part.
func IsResent(s Stored) bool {
	if !mayBeFromKPL(s) {
		return false
	}
	c, ok := parse(s.Data)
	return ok && c.straddles(s.Shard) && c.hasChecksumOf(s.Data) // the checksum costs the most
}

func mayBeFromKPL(s Stored) bool { return string(s.Key) == kplKey && s.ExplicitHash }

// straddles reports whether the first user record belongs into a shard, and another one does not. The KPL routes an aggregate
// by its first user record, so if that is in the wrong shard, somebody else has put the aggregate there.
func (c *Content) straddles(shard stream.HashRange) bool {
	// The zero range means an unknown shard, and a shard with all hash keys has no key outside it.
	if shard == (stream.HashRange{}) || shard == (stream.HashRange{End: stream.MaxHashKey}) {
		return false
	}
	isFirst, straddles := true, false
	c.eachEntry(func(e entry) bool {
		hash, ok := c.hashOf(e)
		inShard := ok && shard.Contains(hash)
		if isFirst {
			isFirst = false
			// Other libraries give an aggregate the partition key of its first user record.
			return inShard && string(c.keys[e.key]) != kplKey
		}
		straddles = ok && !inShard
		return inShard
	})
	return straddles
}

// hashOf returns the hash key of a user record, and false if it has an invalid explicit one.
func (c *Content) hashOf(e entry) (stream.HashKey, bool) {
	switch {
	case !e.hasHashKey:
		return stream.HashPartitionKey(c.keys[e.key]), true
	case e.hashKey >= uint64(len(c.hashKeys)):
		return stream.HashKey{}, false
	}
	return stream.ParseHashKey(c.hashKeys[e.hashKey])
}

// Routable returns the records to put for a copy of a record. The KCL drops a user record whose aggregate is in another
// shard than the user record's own keys select. So an aggregate stays whole only if its key routes all its user records.
func Routable(s Stored) Content {
	content := Open(s)
	if len(content.hashKeys) > 0 || content.resent {
		return content
	}
	for part := range content.Parts {
		if !bytes.Equal(part.Key, s.Key) {
			return content
		}
	}
	return Whole(s)
}

// IsAggregate reports whether the record is a valid aggregate.
func (c Content) IsAggregate() bool { return c.message != nil }

// IsResent is like the function IsResent.
func (c Content) IsResent() bool { return c.resent }

// Parts yields the user records of an aggregate, or else the stored record alone. A resent aggregate has none.
func (c Content) Parts(yield func(UserRecord) bool) {
	switch {
	case c.resent:
	case c.IsAggregate():
		var index uint32
		c.eachEntry(func(e entry) bool {
			index++
			return yield(UserRecord{Key: c.keys[e.key], Data: e.data, Part: index - 1, IsPart: true})
		})
	default:
		yield(c.whole)
	}
}

// eachEntry visits entries until visit returns false or an entry is malformed. It reports whether it visited all of them.
func (c *Content) eachEntry(visit func(entry) bool) bool {
	return eachField(c.message, func(field protowire.Number, record []byte) bool {
		if field != fieldRecords {
			return true
		}
		var e entry
		ok := eachField(record, func(field protowire.Number, value []byte) bool {
			switch field {
			case fieldKeyIndex:
				e.key, _ = protowire.ConsumeVarint(value)
			case fieldHashKeyIndex:
				e.hashKey, _ = protowire.ConsumeVarint(value)
				e.hasHashKey = true
			case fieldData:
				e.data = value
			}
			return true
		})
		hasKey := e.key < uint64(len(c.keys)) && len(c.keys[e.key]) <= maxKeyBytes
		return ok && hasKey && visit(e)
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
