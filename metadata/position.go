package metadata

import (
	"math"
	"slices"

	pb "shardstream/proto/shardstream/v1"
)

// Position is a reader's place in a shard. An offset alone is ambiguous, because a recovery or a restore gives the offsets of lost
// records to new records. Every reader converts its stored form to a Position, and asks Resume where it continues.
//
// For example, a reader is at Position{100, 0}, and the shard's first recovery loses the offsets from 90 on. The recovery has
// freed those offsets for new records, so the reader continues at Position{90, 1}. A reader that reaches offset 100 after the
// recovery has Position{100, 1}, and stays there.
type Position struct {
	Offset     uint64 // of the next record
	Recoveries uint32 // how many of the shard's recoveries had happened when the reader got Offset
}

// PositionIn returns the position of an offset that the reader got while the shard was as sh describes it.
func PositionIn(sh *pb.Shard, offset uint64) Position {
	return Position{offset, uint32(len(sh.GetRecoveries()))}
}

// StoredPosition is a message that stores a position: a cursor, a queue's start or a trim's offset.
type StoredPosition interface {
	GetOffset() uint64
	GetRecoveries() uint32
}

// PositionOf returns a stored position. A nil message is the start of the shard.
func PositionOf(stored StoredPosition) Position {
	return Position{stored.GetOffset(), stored.GetRecoveries()}
}

// PositionAfter returns the position at the end of a channel's planned range.
func PositionAfter(r *pb.ChannelRange) Position {
	return Position{r.GetEnd(), r.GetRecoveries()}
}

// PositionInEra returns the position of an offset that the reader got while the shard's Era had this value.
func PositionInEra(sh *pb.Shard, offset uint64, era uint32) Position {
	for i, r := range sh.GetRecoveries() {
		if !r.GetBehindEnd() {
			continue
		}
		if era == 0 {
			return Position{offset, uint32(i)}
		}
		era--
	}
	return PositionIn(sh, offset)
}

// PositionAtTime returns the position of an offset that the reader got no later than atMs. A recovery with a time after nowMs
// counts as earlier than the position: a wrong clock has recorded it, and every new position would seem older.
func PositionAtTime(sh *pb.Shard, offset uint64, atMs, nowMs int64) Position {
	for i, r := range slices.Backward(sh.GetRecoveries()) {
		if r.GetAtMs() <= atMs || r.GetAtMs() > nowMs {
			return Position{offset, uint32(i + 1)}
		}
	}
	return Position{Offset: offset}
}

// Cursor returns the stored form of a position.
func (p Position) Cursor() *pb.ChannelCursor {
	return &pb.ChannelCursor{Offset: p.Offset, Recoveries: p.Recoveries}
}

// Resumption says where and how a position continues in a shard.
type Resumption struct {
	// Position skips no record. Its offset is below the reader's if a recovery has since freed offsets that the reader had passed.
	// A reader that keeps its own position continues here.
	Position
	// Recovered means that the shard's recoveries are not those that the reader knew, so whatever it has read ahead is void.
	Recovered bool
	// Lost means that new records take offsets that the reader has passed. A client that keeps its own position must be refused.
	// It can't be moved back, because the KCL drops records whose sequence numbers decrease.
	Lost bool
	// Kept is the first offset from Offset on that neither a trim by offsets nor the shard's expiry has deleted. Only the shard
	// leader knows which further records are too old.
	Kept uint64
	// Ended means that the shard will never have a record at or after Kept. Clients must not learn that before IsAtEnd.
	Ended bool
}

// Resume returns where the position continues in a shard.
func (p Position) Resume(sh *pb.Shard) Resumption {
	r := Resumption{Position: PositionIn(sh, p.surviving(sh))}
	r.Recovered = r.Recoveries != p.Recoveries
	// A shard that ends where its lost records began reuses no offset.
	hasNewRecords := sh.GetState() == pb.ShardState_SHARD_STATE_OPEN || sh.GetFinalOffset() > r.Offset
	r.Lost = r.Offset < p.Offset && hasNewRecords
	r.Kept = max(r.Offset, TrimmedOffset(sh))
	if isExpired(sh) {
		r.Kept = max(r.Kept, sh.GetFinalOffset())
	}
	r.Ended = EndsAt(sh, r.Kept)
	return r
}

// surviving lowers the offset to the first one that a later recovery has freed for new records.
func (p Position) surviving(sh *pb.Shard) uint64 {
	offset := p.Offset
	for i, r := range sh.GetRecoveries() {
		if uint32(i) >= p.Recoveries && r.GetBehindEnd() {
			offset = min(offset, r.GetStart())
		}
	}
	return offset
}

// FreedFrom returns the first offset that a shard's recoveries have freed for new records, ignoring the first known recoveries.
// It serves readers that have state for many offsets.
func FreedFrom(sh *pb.Shard, known uint32) (offset uint64, isFreed bool) {
	offset = Position{math.MaxUint64, known}.surviving(sh)
	return offset, offset != math.MaxUint64
}

// NextFreed returns the lowest offset above this one from which any recovery has freed offsets, or the highest possible offset.
// It serves a caller that knows something about the records from offset on, but not whether it learned that before or after a
// recovery. Such knowledge is certain only up to the result.
func NextFreed(sh *pb.Shard, offset uint64) uint64 {
	next := uint64(math.MaxUint64)
	for _, r := range sh.GetRecoveries() {
		if r.GetBehindEnd() && r.GetStart() > offset {
			next = min(next, r.GetStart())
		}
	}
	return next
}

// Era counts the recoveries after which new records have taken the offsets of lost records. Within an
// era, a committed record never changes.
func Era(sh *pb.Shard) (era uint32) {
	for _, r := range sh.GetRecoveries() {
		if r.BehindEnd {
			era++
		}
	}
	return era
}

// EndsAt reports whether a shard will never have a record at or after an offset.
func EndsAt(sh *pb.Shard, offset uint64) bool {
	return (hasEnd(sh) || isExpired(sh)) && offset >= sh.GetFinalOffset()
}

// IsAtEnd reports whether a client at an offset has finished a shard, and may continue with its children (I21). Unlike EndsAt,
// it waits until the shard is closed.
func IsAtEnd(sh *pb.Shard, offset uint64) bool {
	return isExpired(sh) || (sh.GetState() == pb.ShardState_SHARD_STATE_CLOSED && offset >= sh.GetFinalOffset())
}
