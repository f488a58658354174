package source

import (
	"context"
	"encoding/json"
	"math"
	"slices"
	"strconv"

	"github.com/segmentio/asm/base64"

	"shardstream/gateway/kinesis"
	"shardstream/internal/jsonscan"
	"shardstream/stream"
)

// Record is a record of the source.
type Record struct {
	Number    stream.SequenceNumber
	ArrivalMs int64
	Key, Data []byte
	Encrypted bool // the source stores it encrypted
	// ExplicitHash means that the source has sent kinesis.ExplicitHashField.
	ExplicitHash bool
}

// Page is an answer of GetRecords.
type Page struct {
	Records  []Record
	Next     string // empty at the end of a closed shard
	BehindMs int64
	Trim     kinesis.Trim // zero unless the source is a trimmed Shardstream stream
}

// Records calls GetRecords. It calls reserve before it reads a large answer.
func (s *Stream) Records(ctx context.Context, iterator string, limit int, reserve Reserve) (Page, error) {
	return s.read(ctx, iterator, limit, reserve, trimsCached)
}

// RecordsWithLatestTrim is like Records, but Page.Trim comes from the source's latest metadata. With Records, it can come from
// the cache of the source's gateway, and so miss a recent trim, unless the read has skipped trimmed records.
func (s *Stream) RecordsWithLatestTrim(ctx context.Context, iterator string, limit int, reserve Reserve) (Page, error) {
	return s.read(ctx, iterator, limit, reserve, kinesis.TrimsLatest)
}

// NextRecord is like Records with a limit of 1, but a Shardstream source sets Trim.Ordinal even if it has no trim.
func (s *Stream) NextRecord(ctx context.Context, iterator string) (Page, error) {
	return s.read(ctx, iterator, 1, nil, kinesis.TrimsAlways)
}

func (s *Stream) read(ctx context.Context, iterator string, limit int, reserve Reserve, trims string) (p Page, _ error) {
	r := s.request("GetRecords", map[string]any{"ShardIterator": iterator, "Limit": limit})
	r.reserve, r.trims = reserve, trims
	err := s.callWith(ctx, r, func(body []byte) (err error) {
		p, err = parsePage(r, jsonscan.Trim(body))
		return err
	})
	return p, err
}

// parsePage walks the answer itself, because encoding/json would be the largest cost of a copy.
func parsePage(r request, body []byte) (p Page, err error) {
	var records []byte
	p.BehindMs = -1
	for name, value := range jsonscan.Members(body) {
		switch string(jsonscan.Text(name)) {
		case "Records":
			records = value
		case "NextShardIterator":
			p.Next = string(textOf(value))
		case "ShardstreamTrim":
			if err := json.Unmarshal(value, &p.Trim); err != nil {
				return Page{}, r.misfit()
			}
		case "MillisBehindLatest":
			if behind, err := strconv.ParseFloat(string(value), 64); err == nil {
				p.BehindMs = int64(math.Ceil(behind))
			}
		}
	}
	// A response without an iterator means the shard's end (M4), so {} from a proxy must fail: Records has to be there. A
	// response with an iterator needs MillisBehindLatest, or the mirror would seem to have reached the newest record.
	lacksLag := p.Next != "" && p.BehindMs < 0
	if !jsonscan.IsArray(records) || lacksLag || !jsonscan.Valid(body) {
		return Page{}, r.misfit()
	}
	// The keys and the decoded data of all records share one buffer. They can't point into body, which returns to a pool.
	space := make([]byte, 0, len(records)/4*3)
	for object := range jsonscan.Elements(records) {
		var record Record
		var data []byte
		var isExact bool
		for name, value := range jsonscan.Members(object) {
			switch string(jsonscan.Text(name)) {
			case "SequenceNumber":
				record.Number, isExact = stream.ParseExactSequence(textOf(value))
			case "ApproximateArrivalTimestamp":
				seconds, _ := strconv.ParseFloat(string(value), 64)
				record.ArrivalMs = millis(seconds)
			case "PartitionKey":
				record.Key = textOf(value)
			case "EncryptionType":
				record.Encrypted = string(textOf(value)) == "KMS"
			case kinesis.ExplicitHashField:
				record.ExplicitHash = string(value) == "true"
			case "Data":
				data = textOf(value)
			}
		}
		if !isExact || record.Number.Behind { // a mirror keeps the numbers, so each must be that of a record
			return Page{}, errLayout
		}
		from, to := len(space), len(space)+len(record.Key)
		space = slices.Grow(append(space, record.Key...), len(data)/4*3+3)
		n, err := base64.StdEncoding.Decode(space[to:cap(space)], data)
		if err != nil || data == nil || len(record.Key) > math.MaxUint16 || record.ArrivalMs <= 0 {
			return Page{}, r.misfit()
		}
		space = space[:to+n]
		record.Key, record.Data = space[from:to], space[to:]
		p.Records = append(p.Records, record)
	}
	return p, nil
}

// textOf returns nil for a value that is no string, such as null.
func textOf(value []byte) []byte {
	if !jsonscan.IsString(value) {
		return nil
	}
	return jsonscan.Text(value)
}
