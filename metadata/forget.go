package metadata

import (
	"cmp"
	"slices"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// The metadata forgets expired shards, so a stream's list of shards has gaps. A reshard gives its
// highest number to an open shard, so the last shard of a list is never forgotten. Every missing
// number below it belongs to a shard that has expired, and no number is used twice.
// Children still name their forgotten parents, and Stream.forgotten_ms preserves the trim horizon, so
// no API response changes.
//
// A lookup of a forgotten shard returns a stand-in: a placeholder that has only the shard's number, the state EXPIRED, and the
// stream's ForgottenMs as its closing time.

// ForgetAfter is how long the metadata keeps the details of an expired shard. They let readers that
// were in the shard say what they have missed. No rule of safety depends on this time.
const ForgetAfter = time.Hour

// keptSplits is how many generations of an open shard's ancestors stay, up to the last merge. On-demand
// scaling needs their ranges to stop splitting a hot key. Apply depends on this number, so it can't change.
const keptSplits = 4

func (d *draft) forgetShards(c *pb.ForgetShards) *pb.CommandResult {
	e := d.entry(c.GetStreamId())
	if e == nil {
		return refuse(stream.NotFound, "no stream %d", c.GetStreamId())
	}
	var kept []*pb.Shard // a new list, because the previous one would keep its memory
	latest, mayGo := e.stream.GetForgottenMs(), e.forgettable()
	for _, sh := range e.shards {
		if mayGo(sh) && sh.GetClosedMs() < c.GetClosedBeforeMs() {
			// At least 1, because a ForgottenMs of 0 means that the list has no gaps.
			latest = max(latest, sh.GetClosedMs(), 1)
		} else {
			kept = append(kept, sh)
		}
	}
	if len(kept) < len(e.shards) {
		d.editStream(c.GetStreamId()).ForgottenMs = latest
		d.edit(e).shards = kept
	}
	return &pb.CommandResult{StreamId: c.GetStreamId()}
}

// forgettable returns a function that reports whether a shard is expired, and not among the last
// keptSplits ancestors from which splits have made an open shard.
func (e *entry) forgettable() func(*pb.Shard) bool {
	needed := make(map[uint32]bool)
	for _, sh := range e.shards {
		if state := sh.GetState(); state == pb.ShardState_SHARD_STATE_CLOSED || state == pb.ShardState_SHARD_STATE_EXPIRED {
			continue
		}
		for i := 0; i < keptSplits && len(sh.GetParents()) == 1; i++ {
			sh = e.shard(sh.GetParents()[0])
			needed[sh.GetNumber()] = true
		}
	}
	return func(sh *pb.Shard) bool { return isExpired(sh) && !needed[sh.GetNumber()] }
}

func isExpired(sh *pb.Shard) bool { return sh.GetState() == pb.ShardState_SHARD_STATE_EXPIRED }

// OldestForgettable returns the earliest closing time among the shards that ForgetShards can remove from
// a stream, Unix ms. ok is false if there is none, or if a broker does not know that command.
func (s *State) OldestForgettable(id uint64) (closedMs int64, ok bool) {
	e := s.entry(id)
	if e == nil || !slices.ContainsFunc(e.shards, isExpired) {
		return 0, false
	}
	mayGo := e.forgettable()
	for _, sh := range e.shards {
		if mayGo(sh) && (!ok || sh.GetClosedMs() < closedMs) {
			closedMs, ok = sh.GetClosedMs(), true
		}
	}
	return closedMs, ok
}

// NextNumber returns the number that follows those of a stream's shards.
func NextNumber(shards []*pb.Shard) uint32 {
	if len(shards) == 0 {
		return 0
	}
	return shards[len(shards)-1].GetNumber() + 1
}

// ShardIndex returns the position that a number has or would have among a stream's shards, and reports
// whether the list has that shard.
func ShardIndex(shards []*pb.Shard, number uint32) (int, bool) {
	// Most calls are for a shard after the last gap, whose distance from the list's end is known.
	i := int64(len(shards)) - int64(NextNumber(shards)) + int64(number)
	if i >= 0 && i < int64(len(shards)) && shards[i].GetNumber() == number {
		return int(i), true
	}
	return slices.BinarySearchFunc(shards, number, func(sh *pb.Shard, n uint32) int { return cmp.Compare(sh.GetNumber(), n) })
}

// FindShard returns the shard with a number among a stream's shards, or nil if the stream never had
// it. For a forgotten shard, it returns a stand-in that is EXPIRED and has Forgotten set.
func FindShard(s *pb.Stream, shards []*pb.Shard, number uint32) *pb.Shard {
	switch i, found := ShardIndex(shards, number); {
	case found:
		return shards[i]
	case i < len(shards):
		return standIn(s, number)
	}
	return nil
}

// MayBeCreatedAt reports whether a sequence number with this second of creation can belong to a shard of s.
//
// A forgotten shard has lost its creation time, so any second of the stream's life up to the stand-in's closing time passes. A
// mirrored shard also has later seconds, because AWS renews that second about once a day, and so does a promotion.
func MayBeCreatedAt(s *pb.Stream, sh *pb.Shard, second int64) bool {
	if sh.GetForgotten() {
		return s.GetCreatedMs()/1000 <= second && second <= sh.GetClosedMs()/1000
	}
	return second == CreatedSecond(sh) || (sh.GetMirrored() && second > CreatedSecond(sh)) // see stream.Origin
}

// standIn describes a forgotten shard. Older gateways take the trim horizon from its closing time.
func standIn(s *pb.Stream, number uint32) *pb.Shard {
	return &pb.Shard{
		StreamId: s.GetId(), Number: number,
		State: pb.ShardState_SHARD_STATE_EXPIRED, ClosedMs: s.GetForgottenMs(), Forgotten: true,
	}
}
