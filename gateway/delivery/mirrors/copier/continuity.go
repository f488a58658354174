package copier

import (
	"context"
	"errors"
	"time"

	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A source moves an iterator past records that it no longer has, and gives no error. This file decides whether an
// iterator continues the copy, leaves a gap, or contradicts the copy (M1, M7).
//
// A new iterator starts at the last copied record. If its first page begins with exactly that record, the iterator has joined
// the log, and its later pages need no check. It becomes untrusted when the source may have moved it: after trustMs without a
// response, or while the shard lags by almost the shortest possible retention period. A page from an untrusted iterator is
// doubted, and is stored only after recheckLast or confirm has vouched for it.

const (
	// trustMs is how long an iterator is used without a new comparison. A restore of the source takes longer.
	trustMs = 5000
	// clockSlackMs bounds the difference between the two sites' clocks. AWS refuses a signature beyond that.
	clockSlackMs = 5 * 60_000
	// recheckCalls bounds the throttles and empty pages for which a doubted page is kept.
	recheckCalls = 3
)

// reader is an iterator, with what is known about it.
type reader struct {
	iterator   string
	polledMs   int64  // when the call began that has returned the iterator
	listedEnd  string // the shard's end in a listing that is older than the iterator
	used       bool   // a read has been attempted with it or its predecessors
	joined     bool   // the iterator has continued the log
	untrusted  bool   // it may have moved since then
	advanced   bool   // it has brought records or caught up, so a new one would not just repeat its pages
	caughtUp   bool   // its latest page was empty, and not behind
	emptyPages int    // how many of its latest pages were empty and behind
}

// owedMs returns the arrival time from which the shard may lack records. A mirror owes none that were gone at its creation.
func (s *shard) owedMs() int64 {
	if s.end == 0 && s.isFirst {
		return max(s.throughMs, s.mirror.stored.CreatedMs)
	}
	return max(s.throughMs, s.created*1000)
}

// safeAgeMs returns an age below which no record has expired at the source. It depends on the shortest retention period
// that the source allows, because the present one can be lowered at any moment.
func (s *shard) safeAgeMs() int64 {
	allowed := stream.Retentions
	if described := s.mirror.described(); described.Settings != nil && !described.IsShardstream {
		allowed = stream.AWSRetentions
	}
	return allowed.Min*time.Hour.Milliseconds() - 2*clockSlackMs
}

// updateTrust notes whether the source may have dropped or replaced records at the iterator.
func (s *shard) updateTrust() {
	nowMs := s.cfg.NowMs()
	if s.reader.joined && (nowMs-s.reader.polledMs > trustMs || s.owedMs() < nowMs-s.safeAgeMs()) {
		s.reader.untrusted = true
	}
}

// recheckLast reports whether a new iterator finds the last copied record. If so, a page that was read earlier has not moved
// either, because records expire in order, and a record that a source has lost does not return.
func (s *shard) recheckLast(ctx context.Context, from Source) bool {
	if s.last == nil {
		return false
	}
	iterator, err := from.Iterator(ctx, s.number, source.Position{Number: s.lastNumber()})
	if err != nil {
		return false
	}
	for n := range recheckCalls {
		if n > 0 && wait.For(ctx, throttlePause) != nil {
			break
		}
		reserve, release := s.mirror.reservation(s.mirror.copier.rechecks)
		page, err := from.Records(ctx, iterator, 1, reserve)
		release()
		switch {
		case source.IsThrottle(err):
		case len(page.Records) > 0:
			return s.isLast(page.Records[0])
		case page.BehindMs > 0 && page.Next != "":
			iterator = page.Next
		default:
			return false
		}
	}
	return false
}

// untrustedPage is what remains of a page that was dropped.
type untrustedPage struct {
	first   stream.SequenceNumber // zero if the page was empty
	began   time.Time
	beganMs int64
}

// confirm remembers a doubted page, which the caller drops with its iterator unless confirm returns a result. If the previous
// dropped page began with the same record, confirm returns that page. Between the two, a new iterator has found the last copied
// record, so the earlier page had not moved, and neither has this one. Without this rule, a source that is so slow that each
// page is doubted could stop the copy.
func (s *shard) confirm(page *polledPage) *untrustedPage {
	previous := s.dropped
	s.dropped = &untrustedPage{began: page.began, beganMs: page.beganMs}
	if len(page.Records) > 0 {
		s.dropped.first = page.Records[0].Number
	}
	if previous != nil && previous.first == s.dropped.first {
		return previous
	}
	return nil
}

// overlap is the result of comparing an iterator's first page with the log's end.
type overlap struct {
	records           []source.Record // those after the log's end
	mayLack           bool            // records between the log's end and those may have expired at the source
	retentionWasLower bool            // so the source's present retention can't rule out a gap
	needsOldest       bool            // only an iterator at the source's oldest record can decide
}

// checkContinuity checks the first page of an iterator that has records or reaches the end. It returns the records to store.
// It drops the iterator if only a new one can decide.
func (s *shard) checkContinuity(ctx context.Context, page source.Page) ([]source.Record, error) {
	nowMs := s.cfg.NowMs()
	view := s.cfg.Metadata.Load()
	v := view.Stream(s.mirror.id)
	if v == nil {
		return nil, context.Canceled
	}
	expiredMs := metadata.ExpiredBefore(view.Cluster, v.Stream, nowMs)
	if s.endsBeforeLast(page, expiredMs) {
		if err := s.checkSourceIsNoMirror(ctx); err != nil {
			return nil, err
		}
	}
	o, err := s.findOverlap(page, nowMs, expiredMs)
	if err != nil {
		return nil, err
	}
	if o.needsOldest {
		s.missed = s.last
		s.reader = reader{}
		return nil, nil
	}
	hasGap, err := s.hasGap(ctx, o, nowMs, expiredMs)
	if err != nil {
		return nil, err
	}
	if hasGap {
		if err := s.mirror.countGap(ctx, s.gapBefore(o.records, nowMs)); err != nil {
			return nil, err
		}
	}
	// After a page with only records that have expired here, more such records can follow.
	s.reader.joined = s.last != nil || len(o.records) > 0 || len(page.Records) == 0 || page.Next == ""
	return o.records, nil
}

// findOverlap compares a first page with the log's end. It changes nothing, and its only errors are contradictions.
// Records that arrived before expiredMs have expired here.
//
// If the page lacks the last copied record, the source may have trimmed it, let it expire, or lost it. A record that is too
// young for any retention period was lost. If it is older, but still within the present retention period, a second iterator at
// the source's oldest record decides (shard.missed): an earlier record there is a divergence, and otherwise the retention
// period must once have been shorter.
func (s *shard) findOverlap(page source.Page, nowMs, expiredMs int64) (overlap, error) {
	records, name := page.Records, stream.ShardName(s.number)
	o := overlap{records: records, mayLack: s.owedMs() < nowMs-s.safeAgeMs()}
	switch {
	case s.last == nil && s.end == 0:
		o.mayLack = o.mayLack && !s.beginsShard(records)
	case s.last == nil:
		// The last record has expired here, so only its age is known. The source can still have it.
		for len(o.records) > 0 && o.records[0].ArrivalMs <= expiredMs+clockSlackMs {
			o.records = o.records[1:]
		}
	case len(records) > 0 && !s.last.precedes(records[0].Number):
		if !s.isLast(records[0]) {
			return o, divergence("the source has other records in place of the last copied one of " + name + ": it was recovered or restored")
		}
		o.records = records[1:]
		o.mayLack = false
	case s.isLastTrimmed(page.Trim):
		o.mayLack = false // countTrimmed decides
	case s.last.ArrivalMs >= nowMs-s.safeAgeMs():
		return o, divergence("the source no longer has the last copied record of " + name + ", which can't have expired: it was recovered or restored")
	case s.last.ArrivalMs < s.horizonMs(expiredMs): // it has expired
	case s.missed != s.last:
		// The retention may have been lower once. But records expire in order, so the source must have no earlier one.
		o.needsOldest = true
	default:
		o.retentionWasLower = true
	}
	return o, nil
}

// beginsShard reports whether the first record's number shows that the shard has had no earlier one.
func (s *shard) beginsShard(records []source.Record) bool {
	return len(records) > 0 && records[0].Number.Counter <= 1 && records[0].Number.Created == s.created
}

// isLast reports whether a record has the number, the key and the data of the last copied record.
func (s *shard) isLast(r source.Record) bool {
	return r.Number == s.last.Sequence(s.number, s.created) && *copyOf(s.last.Origin, r.Key, r.Data) == *s.last
}

// followsLast reports whether the first record has the counter after that of the last copied record.
func (s *shard) followsLast(records []source.Record) bool {
	return s.last != nil && len(records) > 0 && records[0].Number.Created == s.last.Created && records[0].Number.Counter == s.last.Counter+1
}

// hasGap reports whether records may have expired at the source before their copy. It may wait for a refresh, because
// only a new description has the source's present retention.
func (s *shard) hasGap(ctx context.Context, o overlap, nowMs, expiredMs int64) (bool, error) {
	if !o.mayLack || s.followsLast(o.records) {
		return false, nil
	}
	if o.retentionWasLower {
		return true, nil
	}
	if err := s.awaitDescription(ctx, nowMs); err != nil {
		return false, redact.Public(errors.New("cannot read the source's retention"))
	}
	return s.owedMs() < s.horizonMs(expiredMs), nil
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
	s.mirror.mu.Lock()
	defer s.mirror.mu.Unlock()
	return max(s.cfg.NowMs()-retentionMs(s.mirror.sourceState.described), expiredMs) + 2*clockSlackMs
}

// awaitDescription waits until a refresh has described the source at or after a time.
func (s *shard) awaitDescription(ctx context.Context, sinceMs int64) error {
	s.mirror.mu.Lock()
	s.mirror.sourceState.wantedMs = max(s.mirror.sourceState.wantedMs, sinceMs)
	s.mirror.mu.Unlock()
	return s.awaitRefresh(ctx, func() bool { return s.mirror.sourceState.describedMs >= sinceMs })
}

// awaitRefresh asks for a refresh, and waits until ok returns true under the mirror's lock.
func (s *shard) awaitRefresh(ctx context.Context, ok func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, longestPause) // the caller holds a page
	defer cancel()
	wait.Wake(s.mirror.refreshNow)
	return s.mirror.await(ctx, ok)
}

// position returns where a new iterator begins.
func (s *shard) position() source.Position {
	switch {
	case s.end == 0 && s.mirror.stored.FromMs > s.created*1000:
		return source.Position{FromMs: s.mirror.stored.FromMs}
	case s.missed == s.last:
		return source.Position{}
	}
	return source.Position{Number: s.lastNumber()}
}

// isPositionLost interprets the error of a read with an iterator that was just created. That can't have expired, but a Shardstream
// source also calls an iterator beyond its shard's end expired.
func (s *shard) isPositionLost(err error) bool {
	return source.IsExpiredIterator(err) && s.position().Number != "" && s.mirror.described().IsShardstream
}

// newIterator returns an iterator at a position. A Shardstream source rejects a sequence number that its shard can't have
// issued, as after the undo of a replacement, which is a divergence. AWS has no undo, so its rejection is an ordinary error.
func (s *shard) newIterator(ctx context.Context, from Source, at source.Position) (string, error) {
	if s.mirror.sourceLacksShards() {
		return "", errSourceBehind
	}
	iterator, err := from.Iterator(ctx, s.number, at)
	if at.Number == "" || !source.IsInvalidArgument(err) || !s.mirror.described().IsShardstream {
		return iterator, err
	}
	// The source's gateway may have stale metadata. A listing is linearizable, so it either updates the metadata or fails.
	listed, listErr := from.Shards(ctx)
	if listErr != nil {
		return "", listErr
	}
	if source.Find(listed, s.number).GetCreatedS() != s.created {
		return "", err // it is another shard, and the next refresh names the cause
	}
	iterator, err = from.Iterator(ctx, s.number, at)
	if source.IsInvalidArgument(err) {
		described, err := from.Describe(ctx)
		if err != nil {
			return "", err
		}
		if described.IsMirror { // it also rejects the numbers of a promotion that it has yet to copy
			return "", errSourceBehind
		}
		return "", divergence("the source rejects the last copied sequence number of " + stream.ShardName(s.number) +
			": it was restored, or its replacement was undone")
	}
	return iterator, err
}
