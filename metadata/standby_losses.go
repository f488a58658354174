package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
)

// The records that a mirror removes while a standby waits are no loss, because they were work for the source's consumers.
// The records that are removed after the promotion are a loss. The promotion moves each standby past the trims so far, so
// a trim beyond its position is a later one.

// MappingStartsAtOldest reports whether the records that a shard no longer has are no loss for a mapping, because they may
// have expired while it was a standby. c may be nil.
func MappingStartsAtOldest(m *pb.Mapping, c *pb.MappingCheckpoint, sh *pb.Shard) bool {
	notBegun := c.GetCursor() == nil && m.GetActivatedMs() != 0 && sh.GetMirrored()
	located := m.GetFollowed() && IsListed(sh) // a standby stops following in a shard that has expired
	return m.GetStandby() || notBegun && !located && TrimmedOffset(sh) <= MappingPosition(m, nil, sh)
}

// ChannelStartsAtOldest is MappingStartsAtOldest for a channel.
func ChannelStartsAtOldest(c *pb.Channel, sh *pb.Shard) bool {
	return c.GetStandby() || hasNotBegun(c, sh) && TrimmedOffset(sh) <= c.GetCursors()[sh.GetNumber()].GetOffset()
}

// hasNotBegun reports whether a channel that began as a standby has delivered nothing from a shard of that time.
func hasNotBegun(c *pb.Channel, sh *pb.Shard) bool {
	_, unread := slices.BinarySearch(c.GetUnreadShards(), sh.GetNumber())
	return unread || c.GetStandby()
}

// QueueStartsAtOldest is MappingStartsAtOldest for a queue that has not begun in a shard. It also holds for a queue from
// the trim horizon, which has no stored start.
func QueueStartsAtOldest(q *pb.Queue, sh *pb.Shard) bool {
	if BeganAsStandby(q) {
		return TrimmedOffset(sh) <= q.GetStarts()[sh.GetNumber()].GetOffset()
	}
	return q.GetPosition() == "TRIM_HORIZON"
}

// skipTrimmed moves the standby consumers of a stream past the records that trims have deleted.
func (d *draft) skipTrimmed(id uint64) {
	shards := d.Shards(id) // only a mapping counts its losses in shards that have expired
	listed := slices.DeleteFunc(slices.Clone(shards), func(sh *pb.Shard) bool { return !IsListed(sh) })
	cursor := func(offset uint64, recoveries uint32) *pb.ChannelCursor {
		return &pb.ChannelCursor{Offset: offset, Recoveries: recoveries}
	}
	start := func(offset uint64, recoveries uint32) *pb.QueueStart {
		return &pb.QueueStart{Offset: offset, Recoveries: recoveries}
	}
	d.editStandbys(d.editStream(id), standbyEdits{
		mapping: func(m *pb.Mapping) { m.Starts = pastTrims(m.Starts, shards, cursor) },
		queue:   func(_ string, q *pb.Queue) { q.Starts = pastTrims(q.Starts, listed, start) },
		channel: func(ch *pb.Channel) { ch.Cursors = pastTrims(ch.Cursors, listed, cursor) },
	})
}

// pastTrims raises cursors to the shards' trimmed offsets, and returns the map.
func pastTrims[C interface{ GetOffset() uint64 }](cursors map[uint32]C, shards []*pb.Shard, at func(uint64, uint32) C) map[uint32]C {
	for _, sh := range shards {
		if offset := TrimmedOffset(sh); offset > cursors[sh.GetNumber()].GetOffset() {
			if cursors == nil {
				cursors = make(map[uint32]C)
			}
			cursors[sh.GetNumber()] = at(offset, uint32(len(sh.GetRecoveries())))
		}
	}
	return cursors
}
