package shards

import (
	"context"

	"shardstream/metadata"
	"shardstream/stream"
)

// findTime returns the offset of the first visible record that clients see as arrived at or after a time, Unix ms.
func (h *Host) findTime(ctx context.Context, s *hosted, ms int64) (stream.Offset, error) {
	sh := h.metadataOf(s)
	if !sh.GetMirrored() || (sh.GetPromoted() && !metadata.CopiesReach(sh, ms)) {
		return h.Archive.FindTime(ctx, h.whole(s), ms)
	}
	// If the source's clock was ahead, times go back at a promotion. So the copied records and the later ones need a search each.
	first, err := h.findCopyTime(ctx, s, ms, metadata.PromotedSecond(sh))
	if err != nil || !sh.GetPromoted() {
		return first, err
	}
	b, err := h.batchFrom(ctx, s, first)
	if err != nil || b == nil || b.HasOrigins() {
		return first, err
	}
	own, err := h.Archive.FindTime(ctx, h.whole(s), ms)
	return max(first, own), err
}

// findCopyTime returns the offset of the first visible copy that arrived at its source at or after a time, or else the end of
// the copies. promoted is the shard's PromotedSecond.
//
// No index has the source's times, so findCopyTime searches the batches. The landmarks of earlier searches narrow the range.
// If the shard has archived records, it reads the log's first batch beforehand: that landmark shows whether the result lies
// in the log, in which case the search needs no download.
func (h *Host) findCopyTime(ctx context.Context, s *hosted, ms, promoted int64) (stream.Offset, error) {
	known := &h.memoOf(s).landmarks
	end, err := s.Latest()
	if err != nil {
		return 0, err
	}
	start, err := h.Archive.Start(h.whole(s))
	if err != nil {
		return 0, err
	}
	read := func(o stream.Offset) (stream.Batch, error) {
		b, err := h.batchFrom(ctx, s, o)
		if b != nil {
			known.add(b, ms)
		}
		return b, err
	}
	logStart := s.log.Start()
	if start < logStart {
		_, _ = read(logStart) // after a failure, the search is only wider
	}
	lo, hi := known.narrow(ms, start, end)
	near := hi
	if lo < min(hi, logStart) { // each step costs a download, and most records were copied right after their arrival
		if near, err = h.Archive.NearTime(ctx, h.whole(s), ms); err != nil {
			return 0, err
		}
	}
	reached := func(o stream.Origin) bool {
		isAfterCopies := promoted != 0 && o.Created == promoted
		return o.ArrivalMs >= ms || isAfterCopies
	}
	return searchOrigins(lo, hi, near, reached, read)
}
