package copier

import (
	"context"
	"errors"

	"shardstream/gateway/mirrors/redact"
	"shardstream/gateway/mirrors/source"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A source moves an iterator past records that it no longer has, and gives no error. This file decides whether an
// iterator continues the copy, leaves a gap, or contradicts the copy (M1, M7).

const (
	// trustMs is how long an iterator is used without a new comparison. A restore of the source takes longer.
	trustMs = 5000
	// safeAgeMs is below the shortest retention. The source's own retention can be lowered at any moment.
	safeAgeMs = 23 * 3600_000
	// clockSlackMs bounds the difference between the two sites' clocks. AWS refuses a signature beyond that.
	clockSlackMs = 5 * 60_000
)

// reader is an iterator, with what is known about it.
type reader struct {
	iterator  string
	polledMs  int64  // when the call began that has returned the iterator
	listedEnd string // the shard's end in a listing that is older than the iterator
	joined    bool   // the iterator has continued the log
	doubted   bool   // it may have moved since then
	advanced  bool   // it has brought records or caught up, so a new one would not just repeat its pages
}

// owedMs returns the arrival time from which the shard may lack records. A mirror owes none that were gone at its creation.
func (s *shard) owedMs() int64 {
	if s.end == 0 && s.isFirst {
		return max(s.throughMs, s.stored.CreatedMs)
	}
	return max(s.throughMs, s.created*1000)
}

// doubt notes whether the source may have dropped or replaced records at the iterator, and reports that.
func (s *shard) doubt() bool {
	nowMs := s.NowMs()
	s.doubted = s.doubted || s.joined && (nowMs-s.polledMs > trustMs || s.owedMs() < nowMs-safeAgeMs)
	return s.doubted
}

// doubtedPage is what remains of a page that was dropped.
type doubtedPage struct {
	first   stream.SequenceNumber // zero if the page was empty
	beganMs int64
}

// confirm returns the previous doubted page if this one begins as that did, or else nil. In between, a new iterator has
// found the last copied record, so that page had not moved. Without this rule, a slow source could stop the copy.
func (s *shard) confirm(page source.Page, beganMs int64) *doubtedPage {
	previous := s.dropped
	if s.dropped = (&doubtedPage{beganMs: beganMs}); len(page.Records) > 0 {
		s.dropped.first = page.Records[0].Number
	}
	if previous != nil && previous.first == s.dropped.first {
		return previous
	}
	return nil
}

// join checks the first page of an iterator that has records or reaches the end. It returns the records to store.
// It drops the iterator if only a new one can decide.
func (s *shard) join(ctx context.Context, page source.Page) ([]source.Record, error) {
	records, nowMs, name := page.Records, s.NowMs(), stream.ShardName(s.number)
	view := s.Metadata.Load()
	v := view.Stream(s.id)
	if v == nil {
		return nil, context.Canceled
	}
	expiredMs := metadata.ExpiredBefore(view.Cluster, v.Stream, nowMs)
	mayLack, wasLower := s.owedMs() < nowMs-safeAgeMs, false
	switch {
	case s.last == nil && s.end == 0:
		mayLack = mayLack && (len(records) == 0 || records[0].Number.Counter > 1 || records[0].Number.Created != s.created)
	case s.last == nil:
		// The last record has expired here, so only its age is known. The source can still have it.
		for len(records) > 0 && records[0].ArrivalMs <= expiredMs+clockSlackMs {
			records = records[1:]
		}
	case len(records) > 0 && !s.last.precedes(records[0].Number):
		r := records[0]
		if there := copyOf(s.last.Origin, r.Key, r.Data); r.Number != s.last.Sequence(s.number, s.created) || *there != *s.last {
			return nil, contradiction("the source has other records in place of the last copied one of " + name + ": it was recovered or restored")
		}
		records, mayLack = records[1:], false
	case s.isLastTrimmed(page.Trim):
		mayLack = false // countTrimmed decides
	case s.last.ArrivalMs >= nowMs-safeAgeMs:
		return nil, contradiction("the source no longer has the last copied record of " + name + ", which can't have expired: it was recovered or restored")
	case s.last.ArrivalMs < s.horizonMs(expiredMs): // it has expired
	case s.missed != s.last:
		// The retention may have been lower once. But records expire in order, so the source must have no earlier one.
		s.missed, s.reader = s.last, reader{}
		return nil, nil
	default:
		wasLower = true
	}
	if s.last != nil && len(records) > 0 && records[0].Number.Created == s.last.Created && records[0].Number.Counter == s.last.Counter+1 {
		mayLack = false
	}
	if mayLack && !wasLower {
		if s.awaitSurvey(ctx, func() bool { return s.surveyed.describedMs >= nowMs }) != nil {
			return nil, redact.Public(errors.New("cannot read the source's retention"))
		}
		mayLack = s.owedMs() < s.horizonMs(expiredMs)
	}
	if mayLack {
		if err := s.countGap(ctx, s.gapBefore(records, nowMs)); err != nil {
			return nil, err
		}
	}
	s.joined = s.last != nil || len(records) > 0 || len(page.Records) == 0 || page.Next == "" // after only old records, more can follow
	return records, nil
}

// gapBefore returns the gap between the log's end and some records.
func (s *shard) gapBefore(records []source.Record, nowMs int64) *pb.MirrorGap {
	gap := &pb.MirrorGap{Shard: s.number, Offset: uint64(s.end), After: s.lastNumber(), AtMs: nowMs}
	if len(records) > 0 {
		gap.Before = records[0].Number.String()
	}
	return gap
}

// horizonMs returns the arrival time below which the source may have let records expire. The mirror's own horizon
// counts too, because that stays in place when the source raises its retention.
func (s *shard) horizonMs(expiredMs int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(s.NowMs()-s.surveyed.retentionMs, expiredMs) + 2*clockSlackMs
}

// awaitSurvey asks for a survey, and waits until ok returns true under the mirror's lock.
func (s *shard) awaitSurvey(ctx context.Context, ok func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, longestPause) // the caller holds a page
	defer cancel()
	wait.Wake(s.urge)
	return s.await(ctx, ok)
}

// position returns where a new iterator begins.
func (s *shard) position() source.Position {
	switch {
	case s.end == 0 && s.stored.FromMs > s.created*1000:
		return source.Position{FromMs: s.stored.FromMs}
	case s.missed == s.last:
		return source.Position{}
	}
	return source.Position{Number: s.lastNumber()}
}
