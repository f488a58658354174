package tail

import (
	"bytes"

	"shardstream/internal/payload"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// MaxData limits the data of a record, or of all parts of an aggregate. By default, the KPL's
	// aggregates have at most 50 KiB.
	MaxData  = 64 << 10
	maxParts = 1000
	// payloadWeight is about the cost of a payload in bytes, apart from its key and data.
	payloadWeight = 200
)

// Payload is the content of a record, or of one part of an aggregate.
type Payload struct {
	Key  string `json:"key"`
	Data []byte `json:"data,omitempty"`
	Size int    `json:"size"` // of the data before truncation
	Gzip bool   `json:"gzip,omitempty"`
	// If Gzip is set, Plain is the decoded data, and PlainSize its size before truncation.
	Plain     []byte `json:"plain,omitempty"`
	PlainSize int    `json:"plainSize,omitempty"`
	Undecoded bool   `json:"undecoded,omitempty"` // the data stays packed (payload.IsPacked)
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

// room is what a record may still add to an answer, and how many bytes may still be decoded for it.
type room struct{ data, plain, decoded int }

// take copies the data, so that an answer does not keep whole batches in memory.
func (r *room) take(key, data []byte) Payload {
	p := Payload{Key: string(key), Data: bytes.Clone(data[:min(len(data), r.data)]), Size: len(data)}
	r.data -= len(p.Data)
	plain, ok := payload.Gunzip(data, r.decoded)
	if p.Undecoded = payload.IsPacked(plain); ok {
		p.Gzip, p.Plain, p.PlainSize = true, bytes.Clone(plain[:min(len(plain), r.plain)]), len(plain)
		r.plain, r.decoded = r.plain-len(p.Plain), r.decoded-len(plain)
	} else if payload.IsGzip(data) {
		r.decoded = 0 // the attempt may have used all of it
	}
	return p
}

func newRecord(s *pb.Shard, o stream.Origin, stored stream.Record) Record {
	r := Record{Shard: s.Number, ArrivalMs: o.ArrivalMs, Sequence: o.Sequence(s.Number, metadata.CreatedSecond(s)).String()}
	left := room{data: MaxData, plain: MaxData, decoded: payload.MaxLive}
	if content := payload.Open(stored); content.IsAggregate() {
		for _, part := range content.Parts {
			if r.PartCount++; r.PartCount <= maxParts && left.data > 0 {
				r.Parts = append(r.Parts, left.take(part.PartitionKey, part.Data))
			}
		}
		r.Payload = Payload{Key: string(stored.PartitionKey), Size: len(stored.Data)}
	} else {
		r.Payload, r.BadAggregate = left.take(stored.PartitionKey, stored.Data), payload.LooksAggregated(stored.Data)
	}
	r.explicitHash = stored.ExplicitHash
	return r
}

// Weight returns about how many bytes the payload adds to an answer.
func (p Payload) Weight() int { return payloadWeight + len(p.Key) + len(p.Data) + len(p.Plain) }

// weight returns about how many bytes the record adds to an answer.
func (r Record) weight() int {
	n := r.Weight()
	for _, part := range r.Parts {
		n += part.Weight()
	}
	return n
}
