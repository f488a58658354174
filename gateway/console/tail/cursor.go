package tail

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"shardstream/metadata"
)

// A cursor is a tail's position in all shards. It needs no signature, because each poll checks the caller's permissions for the
// whole stream. Its encoding is a mode byte, followed by varints:
//   - stream, fromMs and turn;
//   - the time at which the cursor was issued, shifted left by paceBits, plus pace;
//   - two for each shard, in ascending order. The first is the age of the position, shifted left by gapBits, plus the gap,
//     which is the count of shard numbers skipped since the previous shard. The second is position.Field.
type cursor struct {
	replay    bool
	stream    uint64
	fromMs    int64  // where shards without a position start
	turn      uint64 // the shard to read first, so that no shard starves
	pace      uint64 // how many records fitted into the previous poll; 0 unless their size was the limit
	positions map[uint32]position
	known     uint32 // shards from this number on are newer than the cursor
}

// position is a cursor's place in one shard.
type position struct {
	Field         // the next offset plus 1, or 0 if the shard's leader has never answered
	validMs int64 // the cluster time at which the offset was last known to be valid
}

const (
	modeLive   = 'L'
	modeReplay = 'R'
	// withGaps is a bit of the mode byte. Without it, a shard has only its second varint, and the shards count from 0. Only
	// gateways of 2.0.0 omit it.
	withGaps = 0x20

	// The times share their varints with the pace and the gaps, in upper bits that gateways of 2.0.0 ignore and drop. The age
	// of a position is the cursor's time minus position.validMs. It is 0 unless the shard leader has failed to respond.
	paceBits, gapBits = 10, 32

	// spareCursorBytes leaves room for shards that this gateway does not know yet.
	spareCursorBytes = 64 << 10
)

// parseCursor decodes b, which must not be empty. shards is the count of shard numbers that the stream has used, and bounds the
// cursor's size. A cursor without a time counts as issued at nowMs.
func parseCursor(b []byte, shards int, nowMs int64) (c cursor, ok bool) {
	if len(b) > 2*shards*binary.MaxVarintLen64+spareCursorBytes {
		return c, false
	}
	if mode := b[0] &^ withGaps; mode != modeLive && mode != modeReplay {
		return c, false
	}
	fields := ParseFields(b[1:])
	if len(fields) < 4 {
		return c, false
	}
	c = cursor{replay: b[0]&^withGaps == modeReplay, stream: fields[0].Value, fromMs: int64(fields[1].Value)}
	c.turn, c.pace = fields[2].Value, min(fields[3].Value%(1<<paceBits), maxRecords)
	issuedMs := cmp.Or(int64(fields[3].Value>>paceBits), nowMs)
	c.positions = make(map[uint32]position)
	for fields = fields[4:]; len(fields) > 0; fields = fields[1:] {
		validMs := issuedMs
		if b[0]&withGaps != 0 {
			if len(fields) < 2 {
				return c, false
			}
			validMs -= int64(fields[0].Value >> gapBits)
			c.known, fields = c.known+uint32(fields[0].Value), fields[1:]
		}
		c.positions[c.known] = position{fields[0], validMs}
		c.known++
	}
	return c, true
}

// place returns the stream's shards at the cursor's positions.
func (c cursor) place(v *metadata.Stream) []*shard {
	shards := make([]*shard, len(v.Shards))
	for i, listed := range v.Shards {
		s := &shard{Shard: listed, era: c.positions[listed.Number].Era, validMs: c.positions[listed.Number].validMs}
		switch {
		case s.Number >= c.known && !c.replay:
			s.placed = true // a live tail reads new shards from their start
		case c.positions[s.Number].Value > 0:
			s.placed, s.next = true, c.positions[s.Number].Value-1
		case s.isClosed() && !s.Mirrored && s.LastArrivalMs != 0 && s.LastArrivalMs < c.fromMs:
			s.placed, s.next = true, s.FinalOffset
		}
		s.next = s.era.Follow(listed, s.next)
		shards[i] = s
	}
	return shards
}

// encode returns the cursor with the shards' new positions. It keeps the positions of further shards,
// which a gateway with newer metadata has added.
func (c cursor) encode(shards []*shard, nowMs int64) []byte {
	b := []byte{modeLive | withGaps}
	if c.replay {
		b[0] = modeReplay | withGaps
	}
	positions, next := make(map[uint32]position, len(shards)), uint32(0)
	for _, s := range shards {
		p := position{c.positions[s.Number].Field, nowMs}
		if s.placed {
			p.Field = Field{s.next + 1, s.era}
		}
		if s.unchecked {
			p.validMs = cmp.Or(s.validMs, nowMs)
		}
		positions[s.Number], next = p, s.Number+1
	}
	for number, position := range c.positions {
		if number >= next {
			positions[number] = position
		}
	}
	for _, field := range []uint64{c.stream, uint64(c.fromMs), c.turn, uint64(nowMs)<<paceBits | c.pace} {
		b = binary.AppendUvarint(b, field)
	}
	next = 0
	for _, number := range slices.Sorted(maps.Keys(positions)) {
		ageMs := min(max(0, nowMs-positions[number].validMs), math.MaxUint32)
		b = binary.AppendUvarint(b, uint64(ageMs)<<gapBits|uint64(number-next))
		b, next = positions[number].Append(b), number+1
	}
	return b
}
