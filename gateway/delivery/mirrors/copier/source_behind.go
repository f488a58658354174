package copier

import (
	"context"
	"errors"

	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/metadata"
)

// A failback replaces a stream with a mirror that copies all records again. Until then, that source has only the beginning of
// what this mirror has copied. Its history ends early but contradicts nothing, so the copier waits for it.

var errSourceBehind = redact.Public(errors.New("the source is a mirror that has not caught up with this copy yet"))

// lacksNewestShard reports whether a listing ends before the mirror's newest shard. A mirror creates its shards in order.
func lacksNewestShard(v *metadata.Stream, listed []source.Shard) bool {
	return listed[len(listed)-1].Number+1 < metadata.NextNumber(v.Shards)
}

func (m *mirror) sourceLacksShards() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sourceState.lacksShards
}

// endsBeforeLast reports whether an iterator's first page shows a source that has not reached the last copied record.
// Records that arrived before expiredMs have expired here.
func (s *shard) endsBeforeLast(page source.Page, expiredMs int64) bool {
	switch {
	case s.last == nil || s.missed == s.last: // the iterator was not at that record
		return false
	case len(page.Records) > 0: // the source has stored earlier records since it created the iterator
		first := page.Records[0].Number
		return !s.last.precedes(first) && (first.Created != s.last.Created || first.Counter != s.last.Counter)
	}
	return !s.isLastTrimmed(page.Trim) && s.last.ArrivalMs >= s.horizonMs(expiredMs)
}

// checkSourceIsNoMirror returns errSourceBehind if the source is a mirror. It may wait for a refresh, because the source may
// just have been replaced.
func (s *shard) checkSourceIsNoMirror(ctx context.Context) error {
	if described := s.mirror.described(); described.IsShardstream && !described.IsMirror {
		if err := s.awaitDescription(ctx, s.cfg.NowMs()); err != nil {
			return redact.Public(errors.New("cannot find out whether the source is a mirror"))
		}
	}
	if s.mirror.described().IsMirror {
		return errSourceBehind
	}
	return nil
}
