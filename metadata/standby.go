package metadata

import (
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A standby consumer is a delivery of a mirror that does nothing until the promotion. Until then, the mirror moves its
// starting offsets to the position of its counterpart at the source.

// standbyFlags has the getters that the messages of all kinds of delivery have.
type standbyFlags interface {
	GetStandby() bool
	GetActivatedMs() int64
	GetGeneration() uint32
	GetFollowed() bool
}

// standbyState has the fields of a delivery that its mirror changes.
type standbyState struct {
	standby     bool
	activatedMs int64
	// generation counts the replacements of the delivery's stream. The offsets of earlier generations mean nothing.
	generation uint32
	starts     map[uint32]*pb.ChannelCursor // by shard
	followed   bool
}

func standbyStateOf(c standbyFlags, starts map[uint32]*pb.ChannelCursor) standbyState {
	return standbyState{
		standby: c.GetStandby(), activatedMs: c.GetActivatedMs(), generation: c.GetGeneration(), starts: starts, followed: c.GetFollowed(),
	}
}

// BeganAsStandby reports whether a delivery is a standby, or was one until a promotion.
func BeganAsStandby(c standbyFlags) bool { return c.GetStandby() || c.GetActivatedMs() != 0 }

// standbySize returns the estimated bytes of a delivery's standby fields. It is 0 for a delivery that never was a standby,
// because releases without those fields must compute the same size, and so agree on whether a stream is full (mayGrow).
func standbySize(c standbyFlags) int {
	if BeganAsStandby(c) {
		return 32
	}
	return 0
}

// checkStandby refuses a new standby consumer of a stream that is no mirror, because nothing would ever start it.
func checkStandby(s *pb.Stream, c standbyFlags) *pb.CommandResult {
	if c.GetStandby() && s.GetMirror() == nil {
		return refuse(stream.Invalid, "stream %s is not a mirror, so it can't have a standby consumer", s.GetName())
	}
	return nil
}

// moveStandbys replaces the starting offsets of standby consumers. It ignores other consumers, and unknown shards.
func (d *draft) moveStandbys(s *pb.Stream, positions []*pb.StandbyPosition) *pb.CommandResult {
	sizeBefore := streamSize(s)
	positions = d.updateCarried(s.GetId(), positions)
	cursors := d.cursorsAt(s, positions)
	d.forgetRewound(s, cursors)
	edited := d.editStream(s.GetId())
	d.setStandbyStarts(edited, cursors)
	return mayGrow(s, streamSize(edited)-sizeBefore)
}

// cursorsAt returns the cursors for positions in a stream's listed shards, by the consumer's id.
func (d *draft) cursorsAt(s *pb.Stream, positions []*pb.StandbyPosition) map[string]*pb.ShardCursors {
	cursors := make(map[string]*pb.ShardCursors)
	for _, p := range positions {
		shards := make(map[uint32]*pb.ChannelCursor)
		for number, offset := range p.GetOffsets() {
			if sh := d.Shard(s.GetId(), number); sh != nil && IsListed(sh) && offset > 0 {
				shards[number] = PositionIn(sh, offset).Cursor()
			}
		}
		cursors[p.GetId()] = &pb.ShardCursors{Shards: shards}
	}
	return cursors
}

// setStandbyStarts gives cursors to the standby consumers of a stream, which the caller may change.
func (d *draft) setStandbyStarts(s *pb.Stream, cursors map[string]*pb.ShardCursors) {
	followed := d.AllHave(FeatureMirrorTrims)
	for _, k := range kinds {
		for _, standby := range k.store.edit(d, s, standbyFlags.GetStandby) {
			if moved, ok := cursors[standby.id()]; ok {
				state := standby.state()
				state.starts, state.followed = moved.GetShards(), followed
				standby.setState(state)
			}
		}
	}
}

// activateStandbys lets the standby consumers of a stream begin.
func (d *draft) activateStandbys(id uint64) {
	var listed []uint32
	for _, sh := range d.Shards(id) {
		if IsListed(sh) {
			listed = append(listed, sh.GetNumber())
		}
	}
	s := d.editStream(id)
	for _, k := range kinds {
		for _, standby := range k.store.edit(d, s, standbyFlags.GetStandby) {
			state := standby.state()
			state.standby, state.activatedMs = false, d.now
			state.starts = pastTrims(k, state, d.Shards(id))
			standby.setState(state)
			standby.activated(listed)
		}
	}
}

// carryAsStandbys moves the deliveries of a stream to the stream that replaces it, which has none. The caller must own both.
// The deliveries keep their ids and settings. They begin a new generation at offset 0, because the old stream's offsets
// mean nothing in another stream. A counterpart or a carried position moves them later.
func (d *draft) carryAsStandbys(old, next *pb.Stream) {
	for _, k := range kinds {
		k.store.share(old, next)
		k.store.share(nil, old)
		for _, carried := range k.store.edit(d, next, everyDelivery) {
			before := carried.state()
			carried.setState(standbyState{standby: true, activatedMs: before.activatedMs, generation: before.generation + 1})
			carried.carriedTo(next.GetId())
		}
	}
}
