package copier

import (
	"context"

	"shardstream/gateway/delivery/outcall/source"
)

// At AWS, an iterator needs about 150 empty pages to cross a day without records. This file keeps a new iterator from
// crossing again what the copy has already checked.

const (
	// emptyPagesBeforeSkip is how many empty pages in a row show that the iterator is crossing a time without records.
	emptyPagesBeforeSkip = 3
	// skipSlackMs covers the difference between the clocks, and arrival times that are out of order.
	skipSlackMs = 2 * clockSlackMs
)

// crossQuietTime follows an empty page that is behind. It may replace the iterator with a later one that has the same
// next record (M1).
func (s *shard) crossQuietTime(ctx context.Context, from Source, page *polledPage) error {
	s.noteOldestPossible(page.beganMs)
	s.reader.emptyPages++
	toMs := s.skipTargetMs()
	reachedMs := page.began.UnixMilli() - page.BehindMs
	if s.reader.emptyPages != emptyPagesBeforeSkip || toMs < reachedMs+skipSlackMs {
		return nil
	}
	iterator, err := from.Iterator(ctx, s.number, source.Position{FromMs: toMs})
	if err != nil {
		s.reader.emptyPages-- // the next page tries again
		return err
	}
	s.reader.iterator = iterator
	return nil
}

// skipTargetMs returns an arrival time before which the source has no record that the log lacks, or 0 if the iterator must not skip.
// An iterator must not skip if checkContinuity still needs to see the records at its position.
func (s *shard) skipTargetMs() int64 {
	toMs := s.checkedMs - skipSlackMs
	switch {
	case s.mirror.described().IsShardstream: // a mirror gets records with old arrival times
		return 0
	case s.last == nil:
		if s.reader.joined { // checkContinuity drops the records that have expired here
			return 0
		}
	case toMs <= s.last.ArrivalMs:
		return 0
	case !s.reader.joined && s.last.ArrivalMs >= s.horizonMs(0)-2*skipSlackMs: // checkContinuity must still find it
		return 0
	}
	return toMs
}

// noteOldestPossible gives a shard without records a lag before it has caught up: the age of the oldest record that it can get.
func (s *shard) noteOldestPossible(nowMs int64) {
	if s.end > 0 || !s.isFirst {
		return
	}
	oldestMs := max(s.created*1000, s.mirror.stored.CreatedMs-retentionMs(s.mirror.described())) - skipSlackMs
	s.mirror.mu.Lock()
	defer s.mirror.mu.Unlock()
	s.throughMs = max(s.throughMs, min(oldestMs, nowMs))
}
