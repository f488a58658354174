package tail

import (
	"bytes"
	"crypto/md5"

	"google.golang.org/protobuf/encoding/protowire"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// maxData limits the data of a record, or of all parts of an aggregate. By default, the KPL's
	// aggregates have at most 50 KiB.
	maxData  = 64 << 10
	maxParts = 1000
	// maxKeyBytes is the size of the longest valid partition key in UTF-8.
	maxKeyBytes = 4 * 256
	// payloadWeight is about the cost of a payload in bytes, apart from its key and data.
	payloadWeight = 200

	aggregateMagic = "\xf3\x89\x9a\xc2"
)

// These field numbers come from the KPL's messages AggregatedRecord and Record.
const (
	fieldKeyTable, fieldRecords = 1, 3
	fieldKeyIndex, fieldData    = 1, 3
)

// Payload is the content of a record, or of one part of an aggregate.
type Payload struct {
	Key  string `json:"key"`
	Data []byte `json:"data,omitempty"`
	Size int    `json:"size"` // of the data before truncation
}

// Record is a stored record. A KPL aggregate has Parts instead of Data.
type Record struct {
	Shard     uint32 `json:"shard"`
	Sequence  string `json:"sequence"`
	ArrivalMs int64  `json:"arrivalMs"`
	Payload
	Parts        []Payload `json:"parts,omitempty"`
	PartCount    int       `json:"partCount,omitempty"`    // includes parts that did not fit
	BadAggregate bool      `json:"badAggregate,omitempty"` // the data has the KPL's prefix, but a wrong MD5 or structure

	order        int64 // ArrivalMs, or later if a parent's clock was ahead
	explicitHash bool
}

// newPayload copies the data, so that an answer does not keep whole batches in memory.
func newPayload(key, data []byte, room int) Payload {
	return Payload{Key: string(key), Data: bytes.Clone(data[:min(len(data), room)]), Size: len(data)}
}

func newRecord(s *pb.Shard, o stream.Offset, arrivalMs int64, stored stream.Record) Record {
	r := Record{Shard: s.Number, ArrivalMs: arrivalMs, Sequence: stream.RecordSequence(s.Number, metadata.CreatedSecond(s), o, arrivalMs/1000).String()}
	room := maxData
	if body, ok := bytes.CutPrefix(stored.Data, []byte(aggregateMagic)); ok {
		r.Parts, r.PartCount = splitAggregate(body)
		if r.BadAggregate = r.PartCount == 0; !r.BadAggregate {
			room = 0
		}
	}
	r.Payload, r.explicitHash = newPayload(stored.PartitionKey, stored.Data, room), stored.ExplicitHash
	return r
}

// weight returns about how many bytes the record adds to an answer.
func (r Record) weight() int {
	n := payloadWeight + len(r.Key) + len(r.Data)
	for _, part := range r.Parts {
		n += payloadWeight + len(part.Key) + len(part.Data)
	}
	return n
}

// splitAggregate returns the leading parts of an aggregate and the number of all parts, or 0 if the
// aggregate is invalid. body is a protobuf message followed by its MD5.
func splitAggregate(body []byte) (parts []Payload, count int) {
	end := len(body) - md5.Size
	if end < 0 || md5.Sum(body[:end]) != [md5.Size]byte(body[end:]) {
		return nil, 0
	}
	const maxKeys = 1 << 16 // bounds the memory for a hostile table
	var keys, messages [][]byte
	ok := eachField(body[:end], func(field protowire.Number, value []byte) {
		switch {
		case field == fieldKeyTable && len(keys) < maxKeys:
			keys = append(keys, value)
		case field == fieldRecords:
			if count++; count <= maxParts {
				messages = append(messages, value)
			}
		}
	})
	room := maxData
	for _, message := range messages {
		var key uint64
		var data []byte
		ok = ok && eachField(message, func(field protowire.Number, value []byte) {
			switch field {
			case fieldKeyIndex:
				key, _ = protowire.ConsumeVarint(value)
			case fieldData:
				data = value
			}
		})
		if !ok || key >= uint64(len(keys)) || len(keys[key]) > maxKeyBytes {
			return nil, 0
		}
		parts = append(parts, newPayload(keys[key], data, room))
		if room -= len(data); room <= 0 {
			break
		}
	}
	return parts, count
}

// eachField visits the fields of a protobuf message, and reports whether the message is well formed.
func eachField(message []byte, visit func(field protowire.Number, value []byte)) bool {
	for len(message) > 0 {
		field, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			return false
		}
		_, _, tagSize := protowire.ConsumeTag(message)
		value := message[tagSize:size]
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		visit(field, value)
		message = message[size:]
	}
	return true
}
