package tail

import (
	"encoding/binary"

	"shardstream/metadata"
)

// A cursor is a tail's position in all shards. It needs no seal, because each poll checks the caller's
// rights to the whole stream. Its encoding is a mode byte, followed by the other fields as varints.
type cursor struct {
	replay bool
	stream uint64
	fromMs int64  // where shards without a position start
	turn   uint64 // the shard to read first, so that no shard starves
	pace   uint64 // how many records fitted into the previous poll; 0 unless their size was the limit
	// positions has each shard's next offset plus 1, or 0 if the shard's leader has never answered.
	positions []uint64
}

const (
	modeLive   = 'L'
	modeReplay = 'R'

	// spareCursorBytes leaves room for shards that this gateway does not know yet.
	spareCursorBytes = 64 << 10
)

func parseCursor(b []byte, shards int) (c cursor, ok bool) {
	if len(b) > shards*binary.MaxVarintLen64+spareCursorBytes || b[0] != modeLive && b[0] != modeReplay {
		return c, false
	}
	var fields []uint64
	for rest := b[1:]; len(rest) > 0; {
		field, n := binary.Uvarint(rest)
		if n <= 0 {
			return c, false
		}
		fields, rest = append(fields, field), rest[n:]
	}
	if len(fields) < 4 {
		return c, false
	}
	return cursor{replay: b[0] == modeReplay, stream: fields[0], fromMs: int64(fields[1]), turn: fields[2], pace: min(fields[3], maxRecords), positions: fields[4:]}, true
}

// place returns the stream's shards at the cursor's positions.
func (c cursor) place(v *metadata.Stream) []*shard {
	shards := make([]*shard, len(v.Shards))
	for i, listed := range v.Shards {
		s := &shard{Shard: listed}
		switch {
		case i >= len(c.positions) && !c.replay:
			s.placed = true // a live tail reads new shards from their start
		case i < len(c.positions) && c.positions[i] > 0:
			s.placed, s.next = true, c.positions[i]-1
		case s.isClosed() && s.LastArrivalMs != 0 && s.LastArrivalMs < c.fromMs:
			s.placed, s.next = true, s.FinalOffset
		}
		shards[i] = s
	}
	return shards
}

// encode returns the cursor with the shards' new positions. It keeps the positions of further shards,
// which a gateway with newer metadata has added.
func (c cursor) encode(shards []*shard) []byte {
	b := []byte{modeLive}
	if c.replay {
		b[0] = modeReplay
	}
	positions := make([]uint64, max(len(shards), len(c.positions)))
	copy(positions, c.positions)
	for i, s := range shards {
		if s.placed {
			positions[i] = s.next + 1
		}
	}
	for _, field := range append([]uint64{c.stream, uint64(c.fromMs), c.turn, c.pace}, positions...) {
		b = binary.AppendUvarint(b, field)
	}
	return b
}
