package copier

import (
	"context"
	"fmt"

	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/gateway/kinesis"
	"shardstream/stream"
)

// A trim deletes records of any age, so the rules for expiry do not find it. The source reports it with each page (M1, M7).

// isLastTrimmed reports whether a trim explains why a first page lacks the last copied record. A shard that ends before
// that record was restored or recovered, even if it was trimmed afterwards.
func (s *shard) isLastTrimmed(t kinesis.Trim) bool {
	return s.last.ArrivalMs < t.BeforeMs && (!s.knowsLastOffset(t) || t.Offset >= s.last.Counter)
}

// knowsLastOffset reports whether the counter of the last copied record is its offset at the source plus one.
func (s *shard) knowsLastOffset(t kinesis.Trim) bool {
	return !t.Mirrored || s.last.Created == t.PromotedS
}

// lacksTrimmed reports whether the source may have trimmed records between the log's end and a page. After an iterator's first
// page, the source itself reports a skip. For a first page, the cases use the best evidence available: offsets, then sequence
// numbers, and times only if the shard has no last copied record.
func (s *shard) lacksTrimmed(page source.Page, isFirstPage bool) bool {
	switch t := page.Trim; {
	case !isFirstPage: // the iterator has passed the continuity check
		return t.Skipped
	case t.Offset <= s.passed: // also without a trim
		return false
	case s.last != nil && s.knowsLastOffset(t):
		return t.Offset > s.last.Counter
	case s.last != nil && t.LastCopy == s.lastNumber(): // the trim has ended with the last copied record
		return false
	case s.last != nil: // the source has mirrored that record too, so its offset there is unknown
		return len(page.Records) == 0 || s.last.precedes(page.Records[0].Number)
	case s.end == 0 && !s.isFirst && s.position().FromMs == 0: // the mirror owes the whole shard
		return true
	default: // the shard had not caught up at the time of the trim
		return s.owedMs() < s.cfg.NowMs()-t.AgeMs
	}
}

// countTrimmed counts a gap if the mirror lacks trimmed records before a page.
func (s *shard) countTrimmed(ctx context.Context, page source.Page, isFirstPage bool) error {
	if !s.lacksTrimmed(page, isFirstPage) {
		return nil
	}
	end := s.end
	if err := s.findLast(ctx); err != nil {
		return err
	}
	if s.end != end { // the mirror may have the records after all
		return redact.Public(fmt.Errorf("another gateway has copied records of %s meanwhile", stream.ShardName(s.number)))
	}
	return s.mirror.countGap(ctx, s.gapBefore(page.Records, s.cfg.NowMs()))
}
