package shards

import (
	"context"
	"time"

	"shardstream/internal/wait"
)

const (
	// maxTimeAheadMs is how far this node's arrival times can be behind a gateway's time (I20).
	maxTimeAheadMs = 1100
	// maxCommitMs is how long after a time awaitTime still waits for the commit of earlier records.
	maxCommitMs = 500
	commitPoll  = 2 * time.Millisecond
)

// awaitTime waits until all records that arrive before ms are committed, if ms is about now. A search for ms returns at most
// the high watermark. If earlier records were still uncommitted, or still to arrive, a reader that starts there would get
// records from before ms.
//
// If the shard commits nothing, awaitTime gives up, so that reads stay available. The high watermark is then the safe result:
// a new leader can give any higher offset to a later record.
func (h *Host) awaitTime(ctx context.Context, s *hosted, ms int64) {
	now := h.clock.ArrivalMs()
	if ms > now+maxTimeAheadMs || ms < now-maxCommitMs {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(ms-now+maxCommitMs)*time.Millisecond)
	defer cancel()
	if ms > max(now, s.log.LastArrival()) && wait.For(ctx, time.Duration(ms-now)*time.Millisecond) != nil {
		return
	}
	first, err := s.log.FindTime(ms)
	if err != nil {
		return // the caller's own search reports errors
	}
	for {
		if end, err := s.Latest(); err != nil || end >= first || wait.For(ctx, commitPoll) != nil {
			return
		}
	}
}
