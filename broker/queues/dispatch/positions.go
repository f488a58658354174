package dispatch

import "shardstream/metadata"

// Positions returns, by shard, the offset below which all records are finished. A dead letter is unfinished.
// It omits a shard without a leader, because the runs may not reflect a recovery of that shard yet.
func (s Snapshot) Positions() map[uint32]uint64 {
	positions := make(map[uint32]uint64, len(s.shards))
	for _, h := range s.shards {
		if !h.known {
			continue
		}
		first := uint64(endless)
		h.runs.Ascend(func(r *run) bool {
			if r.phase != finished {
				first = r.from
			}
			return r.phase == finished
		})
		if metadata.EndsAt(h.meta, first) {
			first = h.meta.FinalOffset
		}
		if first != endless {
			positions[h.meta.Number] = first
		}
	}
	return positions
}
