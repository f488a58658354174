package copier

import (
	"context"
	"slices"

	"shardstream/gateway/mirrors/source"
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
	// expirySlackMs covers the difference between the two sites' clocks at the source's trim horizon.
	expirySlackMs = 10 * 60_000
	// copySlackMs covers that difference between a record's arrival and its copy.
	copySlackMs = 60_000
)

// horizonMs returns the arrival time below which the source may have let records expire.
func (s *shard) horizonMs(sourceNowMs int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return sourceNowMs - s.surveyed.retentionMs + expirySlackMs
}

// owedMs returns the arrival time from which the shard may lack records. A mirror owes none that were gone at its creation.
func (s *shard) owedMs() int64 {
	if s.end == 0 && s.isFirst {
		return max(s.throughMs, s.stored.CreatedMs)
	}
	return s.throughMs
}

// mayHaveMoved reports whether the source may have dropped or replaced records at the iterator.
func (s *shard) mayHaveMoved(nowMs int64) bool {
	return nowMs-s.polledMs > trustMs || s.owedMs() < nowMs-safeAgeMs
}

// join checks the first page of an iterator that has records or reaches the end. It returns the records to store.
func (s *shard) join(ctx context.Context, page source.Page) ([]source.Record, error) {
	records, nowMs, name := page.Records, s.NowMs(), stream.ShardName(s.number)
	if len(records) > 0 {
		nowMs = max(nowMs, records[len(records)-1].ArrivalMs+page.BehindMs)
	}
	horizonMs := s.horizonMs(nowMs)
	mayLack := s.owedMs() < horizonMs
	switch {
	case s.last == nil && s.end == 0:
		mayLack = mayLack && (len(records) == 0 || records[0].Number.Counter > 1)
	case s.last == nil:
		// The last record has expired here, so only its time is known. The source can still have it, if it has raised its retention.
		view := s.Metadata.Load()
		v := view.Stream(s.id)
		if v == nil {
			return nil, context.Canceled
		}
		copiedMs := metadata.ExpiredBefore(view.Cluster, v.Stream, s.NowMs()) + copySlackMs
		old := slices.IndexFunc(records, func(r source.Record) bool { return r.ArrivalMs > copiedMs })
		if old < 0 {
			old = len(records)
		}
		mayLack = mayLack || old > 0 && records[old-1].ArrivalMs >= s.throughMs
		records = records[old:]
	case len(records) > 0 && records[0].Number.Counter <= s.last.Counter:
		r := records[0]
		if there := copyOf(s.last.Origin, r.Key, r.Data); r.Number != s.last.Sequence(s.number, s.created) || *there != *s.last {
			return nil, contradiction("the source has another record at the last copied number of " + name + ": it was recovered or restored")
		}
		records, mayLack = records[1:], false
	case len(records) > 0 && records[0].Number.Counter == s.last.Counter+1:
		mayLack = false
	case s.last.ArrivalMs >= horizonMs:
		return nil, contradiction("the source no longer has the last copied record of " + name + ", within its retention: it was recovered or restored")
	}
	if mayLack {
		gap := &pb.MirrorGap{Shard: s.number, Offset: uint64(s.end), After: s.lastNumber(), AtMs: s.NowMs()}
		if len(records) > 0 {
			gap.Before = records[0].Number.String()
		}
		if err := s.countGap(ctx, gap); err != nil {
			return nil, err
		}
	}
	s.joined = s.last != nil || len(records) > 0 || len(page.Records) == 0 // after only old records, more can follow
	return records, nil
}
