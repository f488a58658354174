package search

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"slices"

	"shardstream/gateway/console/tail"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A search takes several requests, called steps. The cursor carries its state from one step to the next, at any gateway.
//
// A cursor is a digest, followed by varints: the totals, the format's version, and then the positions of the
// unfinished shards. The digest binds the varints to the stream and the query. It needs no secret, because each
// step checks the caller's rights to the whole stream.
//
// The totals are Scanned, ScannedBytes, Total, Shards and Undecoded. Each shard has five fields: its number (padded with its
// era, see tail.Field), its stage, its next offset, the number of offsets that remain, and progress.part. A shard that has yet
// to begin at its oldest record (progress.atOldest) is stored with the next offset 0.
const (
	digestSize  = 12
	totalFields = 6 // including the version
	shardFields = 5

	cursorVersion = 0
)

func (s *step) digest(fields []byte) []byte {
	about, _ := json.Marshal([]any{"search 1", s.stream.Id, s.stream.Name, s.stream.CreatedMs, s.request.Query}) // these types always encode
	sum := sha256.Sum256(append(about, fields...))
	return sum[:digestSize:digestSize]
}

func (s *step) cursor() []byte {
	var b []byte
	add := func(fields ...uint64) {
		for _, field := range fields {
			b = binary.AppendUvarint(b, field)
		}
	}
	t := s.answer.Totals
	add(t.Scanned, t.ScannedBytes, t.Total, t.Shards, t.Undecoded, cursorVersion)
	for _, sh := range s.shards {
		b = tail.Field{Value: uint64(sh.Number), Era: sh.era}.Append(b)
		next := sh.next
		if sh.atOldest {
			next = 0
		}
		add(uint64(sh.stage), next, sh.end-next, sh.part)
	}
	return append(s.digest(b), b...)
}

// resume sets the stream, the totals and the shards from the request's cursor.
func (s *step) resume(name string) *kinesis.Error {
	if failure := s.findStream(name); failure != nil {
		return failure
	}
	foreign := kinesis.InvalidArgument("The cursor belongs to another search, or the stream was deleted and created again. " +
		"Repeat the conditions of the first step, or start a new search.")
	b, numbers := s.request.Cursor, metadata.NextNumber(s.stream.Shards)
	maxSize := digestSize + (totalFields+shardFields*int(numbers))*binary.MaxVarintLen64
	if len(b) < digestSize || len(b) > maxSize || !bytes.Equal(b[:digestSize], s.digest(b[digestSize:])) {
		return foreign
	}
	f := tail.ParseFields(b[digestSize:])
	if len(f) < totalFields || (len(f)-totalFields)%shardFields != 0 || f[totalFields-1].Value != cursorVersion {
		return foreign
	}
	s.answer.Totals = Totals{
		Scanned: f[0].Value, ScannedBytes: f[1].Value, Total: f[2].Value, Shards: f[3].Value, Undecoded: f[4].Value,
	}
	s.shards = nil
	taken := make(map[uint64]bool)
	// A child continues its parents, which precede it here. Once one of them has begun, the child's deleted records are a gap.
	begun := make(map[uint32]bool)
	hasBegun := func(number uint32) bool { return begun[number] }
	for f = f[totalFields:]; len(f) > 0; f = f[shardFields:] {
		number, atStage := f[0].Value, f[1].Value
		next, part := f[2].Value, f[4].Value
		end := next + f[3].Value
		if number >= uint64(numbers) || taken[number] || atStage > uint64(placed) || end < next {
			return foreign
		}
		stored := s.stream.Shard(uint32(number))
		if stored.State == pb.ShardState_SHARD_STATE_CREATING {
			return foreign
		}
		taken[number] = true
		atOldest := next == 0 && part == 0 && !slices.ContainsFunc(stored.Parents, hasBegun)
		begun[uint32(number)] = !atOldest
		s.shards = append(s.shards, &shard{
			Shard: stored, stage: stage(atStage), end: end, era: f[0].Era,
			progress: progress{next: next, part: part, atOldest: atOldest},
		})
	}
	return s.resumeOrder()
}

// order returns Response.Order, which has a varint for each shard of the cursor. The lowest bit is shard.late, and the other
// bits are the shard's time minus the previous shard's. These values can't be part of the cursor, because gateways of different
// releases must be able to parse its fixed layout.
func (s *step) order() (b []byte) {
	var previousMs int64
	for _, sh := range s.shards {
		field := (sh.timeMs - previousMs) << 1
		if sh.late {
			field |= 1
		}
		b, previousMs = binary.AppendVarint(b, field), sh.timeMs
	}
	return b
}

// resumeOrder is the inverse of order.
func (s *step) resumeOrder() *kinesis.Error {
	b := s.request.Order
	if len(b) == 0 {
		return nil
	}
	foreign := kinesis.InvalidArgument(`"order" does not belong to the cursor. Pass both from the same response.`)
	var timeMs int64
	for _, sh := range s.shards {
		field, size := binary.Varint(b)
		if size <= 0 {
			return foreign
		}
		b, timeMs = b[size:], timeMs+field>>1
		sh.timeMs, sh.late = timeMs, field&1 == 1
	}
	if len(b) > 0 {
		return foreign
	}
	return nil
}
