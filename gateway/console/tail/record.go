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
	valueWeight   = 16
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
	Undecoded bool   `json:"undecoded,omitempty"` // the data stays encoded (payload.IsEncoded)
	// Values has the start and the end of each value, in bytes of Plain or else of Data, if those have several JSON values.
	Values [][2]int `json:"values,omitempty"`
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
	Resent       bool      `json:"resent,omitempty"`       // it is an aggregate that the KPL has sent again, so it has no parts

	order        int64 // ArrivalMs, or later if a parent's clock was ahead
	explicitHash bool
}

// room has the bytes that remain for one stored record: data for Payload.Data, plain for Payload.Plain, and decoded for
// decompression. The parts of an aggregate share them.
type room struct{ data, plain, decoded int }

// take returns the payload of a user record, truncated to the room, which it reduces. It copies the data, so that a response
// does not keep whole batches in memory.
func (r *room) take(part payload.UserRecord) Payload {
	p := Payload{Key: string(part.Key), Data: bytes.Clone(part.Data[:min(len(part.Data), r.data)]), Size: len(part.Data)}
	r.data -= len(p.Data)
	decoder := payload.Decoder{MaxGzip: r.decoded}
	for u := range decoder.Expand(part) {
		p.Undecoded = payload.IsEncoded(u.Data)
		shown := p.Data
		if u.Gzip {
			shown = bytes.Clone(u.Data[:min(len(u.Data), r.plain)])
			p.Gzip, p.Plain, p.PlainSize = true, shown, len(u.Data)
			r.plain -= len(shown)
			r.decoded -= len(u.Data)
		} else if payload.IsGzip(u.Data) {
			r.decoded = 0 // the attempt may have used all of it
		}
		if !p.Undecoded {
			p.Values = locateValues(u.Data, len(shown))
		}
	}
	return p
}

// locateValues returns Payload.Values for data of which a payload has only the first bytes.
func locateValues(data []byte, shown int) (places [][2]int) {
	values := payload.JSONValues(data)
	if values == nil {
		return nil
	}
	end := 0
	for value := range values {
		start := end + bytes.Index(data[end:], value) // only space precedes it
		end = start + len(value)
		if end > shown {
			break
		}
		places = append(places, [2]int{start, end})
	}
	return places
}

func newRecord(s *pb.Shard, o stream.Origin, stored stream.Record) Record {
	r := Record{Shard: s.Number, ArrivalMs: o.ArrivalMs, Sequence: o.Sequence(s.Number, metadata.CreatedSecond(s)).String()}
	r.explicitHash = stored.ExplicitHash
	left := room{data: MaxData, plain: MaxData, decoded: payload.MaxLive}
	content := payload.Open(payload.StoredIn(metadata.HashRange(s), stored))
	if content.IsAggregate() {
		r.Payload = Payload{Key: string(stored.PartitionKey), Size: len(stored.Data)}
		r.Resent = content.IsResent()
	}
	for part := range content.Parts {
		if !part.IsPart {
			r.Payload, r.BadAggregate = left.take(part), payload.LooksAggregated(part.Data)
			break
		}
		r.PartCount++
		if r.PartCount <= maxParts && left.data > 0 {
			r.Parts = append(r.Parts, left.take(part))
		}
	}
	return r
}

// Weight returns about how many bytes the payload adds to an answer.
func (p Payload) Weight() int {
	return payloadWeight + len(p.Key) + len(p.Data) + len(p.Plain) + valueWeight*len(p.Values)
}

// weight returns about how many bytes the record adds to an answer.
func (r Record) weight() int {
	n := r.Weight()
	for _, part := range r.Parts {
		n += part.Weight()
	}
	return n
}
