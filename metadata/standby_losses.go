package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
)

// A trim beyond the position of a former standby is a loss. A standby that follows its counterpart has that counterpart's
// position, even among trimmed records. Any other standby owes no particular record, so the promotion moves it past the
// trims so far.

// trimmedAhead returns Delivery.Trimmed.
func trimmedAhead(d Delivery, shards []*pb.Shard) (records uint64) {
	if !d.Standby || !d.Followed {
		return 0
	}
	for _, sh := range shards {
		if IsListed(sh) {
			records += RecordsIn(sh, d.Starts[sh.GetNumber()], TrimmedOffset(sh))
		}
	}
	return records
}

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

// skipTrimmed moves standby consumers past the trimmed records of the shards in which they have no position from the source.
func (d *draft) skipTrimmed(id uint64) {
	shards := d.Shards(id)
	expired := slices.DeleteFunc(slices.Clone(shards), IsListed) // only a mapping counts its losses in these
	unfollowed := func(followed bool) []*pb.Shard {
		return slices.DeleteFunc(slices.Clone(shards), func(sh *pb.Shard) bool { return followed || !IsListed(sh) })
	}
	cursor := func(offset uint64, recoveries uint32) *pb.ChannelCursor {
		return &pb.ChannelCursor{Offset: offset, Recoveries: recoveries}
	}
	start := func(offset uint64, recoveries uint32) *pb.QueueStart {
		return &pb.QueueStart{Offset: offset, Recoveries: recoveries}
	}
	d.editStandbys(d.editStream(id), standbyEdits{
		mapping: func(m *pb.Mapping) {
			m.Starts = pastTrims(m.Starts, append(unfollowed(m.GetFollowed()), expired...), cursor)
		},
		queue:   func(_ string, q *pb.Queue) { q.Starts = pastTrims(q.Starts, unfollowed(q.GetFollowed()), start) },
		channel: func(ch *pb.Channel) { ch.Cursors = pastTrims(ch.Cursors, unfollowed(ch.GetFollowed()), cursor) },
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
