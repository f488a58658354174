package token

import (
	"cmp"
	"encoding/binary"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	"shardstream/stream"
)

// Iterator is the content of a shard iterator. It identifies the stream by id,
// so it never reads a new stream that reuses a deleted stream's name. Error
// texts and authorization use Name.
type Iterator struct {
	Shard    stream.ShardID
	Offset   stream.Offset // the next record to read
	issuedMs int64
	Name     string
}

// IssuedMs returns when a gateway sealed the iterator.
func (i Iterator) IssuedMs() int64 { return i.issuedMs }

// ignoredBit is a bit of the issue time that gateways of 2.0.0 set for a mirrored shard. parseIterator clears it, so that their
// iterators stay valid during an upgrade.
const ignoredBit = 1 << 60

const iteratorPurpose = "shard iterator"

// iteratorFixed is the size in bytes of the fields before the name: stream id, shard number, offset
// and issue time.
const iteratorFixed = 8 + 4 + 8 + 8

func (i Iterator) append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(i.Shard.Stream))
	dst = binary.BigEndian.AppendUint32(dst, i.Shard.Number)
	dst = binary.BigEndian.AppendUint64(dst, uint64(i.Offset))
	dst = binary.BigEndian.AppendUint64(dst, uint64(i.issuedMs))
	return append(dst, i.Name...)
}

func parseIterator(b []byte) (i Iterator, ok bool) {
	if len(b) <= iteratorFixed {
		return i, false
	}
	return Iterator{
		Shard:    stream.ShardID{Stream: stream.StreamID(binary.BigEndian.Uint64(b)), Number: binary.BigEndian.Uint32(b[8:])},
		Offset:   stream.Offset(binary.BigEndian.Uint64(b[12:])),
		issuedMs: int64(binary.BigEndian.Uint64(b[20:]) &^ ignoredBit),
		Name:     string(b[iteratorFixed:]),
	}, true
}

// After returns an iterator that counts as issued no earlier than arrivalMs, the arrival of a record before its position.
//
// Gateways use the issue time to tell whether an iterator points into records that a recovery has lost. If a clock has stepped
// back, an arrival can lie in the future. An iterator dated now would then be older than the records before it, and look like
// such an iterator.
func (i Iterator) After(arrivalMs int64) Iterator {
	i.issuedMs = arrivalMs
	return i
}

// SealIterator returns the text of an iterator whose lifetime starts now.
func (s *Sealer) SealIterator(m *metadata.View, i Iterator) (string, *kinesis.Error) {
	nowMs := s.clock.NowMs()
	// The time from After may be at most TimeSlack ahead. If the clock steps back further, the metadata records that step.
	latestMs := nowMs + metadata.TimeSlack.Milliseconds()
	i.issuedMs = min(max(i.issuedMs, nowMs), latestMs)
	return s.seal(m.Cluster.TokenKey, iteratorPurpose, i.append(make([]byte, 0, iteratorFixed+len(i.Name))))
}

// OpenIterator decodes an iterator and refuses it if it has expired. An issue
// time in the future is valid, because another gateway's clock may be ahead.
func (s *Sealer) OpenIterator(m *metadata.View, text string) (Iterator, *kinesis.Error) {
	i, failure := s.unsealIterator(m, text)
	if failure != nil {
		return Iterator{}, failure
	}
	now := s.clock.Now()
	if issued := time.UnixMilli(i.issuedMs); now.Sub(issued) > kinesis.TokenLifetime {
		return Iterator{}, kinesis.ExpiredIterator(issued, now)
	}
	return i, nil
}

// StreamOfIterator returns the stream of an iterator of any age. It returns the zero value for an invalid iterator.
func (s *Sealer) StreamOfIterator(m *metadata.View, text string) Stream {
	i, failure := s.unsealIterator(m, text)
	if failure != nil {
		return Stream{}
	}
	return Stream{ID: uint64(i.Shard.Stream), Name: i.Name}
}

// unsealIterator decodes an iterator without checking its age. Like AWS, it
// accepts surrounding double quotes, which the AWS CLI tutorial produces.
func (s *Sealer) unsealIterator(m *metadata.View, text string) (Iterator, *kinesis.Error) {
	if len(text) >= 2 && text[0] == '"' && text[len(text)-1] == '"' {
		text = text[1 : len(text)-1]
	}
	plain, failure := s.open(m.Cluster.TokenKey, iteratorPurpose, text)
	i, ok := parseIterator(plain)
	if !ok {
		return Iterator{}, cmp.Or(failure, kinesis.InvalidArgument("Invalid ShardIterator."))
	}
	return i, nil
}
