package metadata

import pb "shardstream/proto/shardstream/v1"

// This file decides whether records that a trim deletes from a mirror count as lost for its standbys (standby.go). After the
// promotion, a delivery counts all trimmed records beyond its position as lost.
//
//   - A standby that follows its counterpart has a real position. It keeps that position, even among trimmed records, so the loss
//     is reported.
//   - Any other standby merely begins at the oldest record. The promotion moves it past the trims so far, so that only later
//     trims count.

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

// pastTrims moves a standby past the trimmed records of the shards in which it has no position from the source. It changes
// and returns the standby's starts.
func pastTrims(k Kind, standby standbyState, shards []*pb.Shard) map[uint32]*pb.ChannelCursor {
	starts := standby.starts
	for _, sh := range shards {
		isUnfollowed := !standby.followed
		// In an expired shard, no standby has a position from its counterpart. Only a kind that counts losses in such shards must
		// be moved.
		if !IsListed(sh) {
			isUnfollowed = k.countsInExpiredShards
		}
		if offset := TrimmedOffset(sh); isUnfollowed && offset > starts[sh.GetNumber()].GetOffset() {
			if starts == nil {
				starts = make(map[uint32]*pb.ChannelCursor)
			}
			starts[sh.GetNumber()] = PositionIn(sh, offset).Cursor()
		}
	}
	return starts
}
