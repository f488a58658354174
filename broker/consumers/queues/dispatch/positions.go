package dispatch

import (
	"github.com/google/btree"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Positions returns, by shard, the offset below which all records are finished. A dead letter is unfinished.
// It omits a shard without a leader, because the runs may not reflect a recovery of that shard yet.
func (s Snapshot) Positions() map[uint32]uint64 {
	positions := make(map[uint32]uint64, len(s.shards))
	for _, h := range s.shards {
		if !h.known {
			continue
		}
		first := firstUnfinished(h.runs)
		if metadata.EndsAt(h.meta, first) {
			first = h.meta.FinalOffset
		}
		if first != endless {
			positions[h.meta.Number] = first
		}
	}
	return positions
}

// firstUnfinished returns the offset of a shard's first unfinished record, or endless.
func firstUnfinished(runs *btree.BTreeG[*run]) uint64 {
	first := uint64(endless)
	runs.Ascend(func(r *run) bool {
		if r.phase != finished {
			first = r.from
		}
		return r.phase == finished
	})
	return first
}

// OutOfOrder counts the records that were acknowledged beyond the positions, and bounds how long ago that was. A finished record
// has no time of its own. But fresh records are delivered in order, so it was delivered no earlier than the open records before
// it. The bound fails after a dead letter or a record that was given back, and the result is then marked as Failed.
func (s Snapshot) OutOfOrder(unixMs int64) *pb.OutOfOrder {
	o := &pb.OutOfOrder{}
	for _, h := range s.shards {
		var ageMs int64
		var isBeyond, failed bool
		h.runs.Ascend(func(r *run) bool {
			switch {
			case r.phase == open:
				isBeyond, ageMs = true, max(ageMs, unixMs-r.first)
			case r.phase != finished: // a fresh record before a finished one was given back
				isBeyond, failed = true, true
			case isBeyond:
				if records := metadata.RecordsIn(h.meta, r.from, min(r.to, h.mark.GetHighWatermark())); records > 0 {
					o.Records += records
					o.AgeMs = max(o.AgeMs, ageMs)
					o.Failed = o.Failed || failed
				}
			}
			return true
		})
	}
	return o
}
