package copier

import (
	"context"
	"time"

	"shardstream/gateway/delivery/outcall/source"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
)

// A shard at AWS serves 2 MiB and five calls a second to all its consumers together. This file decides how much of that
// the copy takes.

const (
	// defaultRate is in bytes a second. It must exceed the 1 MiB that producers can write, or a backlog could grow.
	defaultRate = 5 << 20 / 4
	// callPause keeps a reader below AWS's five calls a second, unless its pages are full. sharedCallPause leaves half of them.
	callPause, sharedCallPause = 200 * time.Millisecond, 400 * time.Millisecond
	// urgentMs is the remaining lifetime of records below which the default rate does not apply, because they could expire.
	urgentMs = 30_000

	// A page has at most about pageBytes. The limit of a call follows from that.
	pageBytes                   = 2 << 20
	minPage, firstPage, maxPage = 10, 500, 10_000
)

// pace is what a shard's polls have found out about the source's speed.
type pace struct {
	recordBytes int64 // the mean of the last page with records; 0 before it
	lastBytes   int64 // of the last poll
	wasSlow     bool  // the last poll took so long that each page needs the last copied record again
	isUrgent    bool  // the next records are about to expire at the source
}

// settings returns the mirror's present settings, which an operator can change during the copy.
func (m *mirror) settings() *pb.Mirror {
	if v := m.cfg.Metadata.Load().Stream(m.id); v != nil && v.Mirror != nil {
		return v.Mirror
	}
	return m.stored
}

func (m *mirror) pollInterval() time.Duration {
	return time.Duration(m.settings().PollMs) * time.Millisecond
}

// described returns the source's last description.
func (m *mirror) described() source.Summary {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sourceState.described
}

// rate returns the bytes a second that the copy may read, or 0 without a limit.
func (s *shard) rate() int64 {
	if set := s.mirror.settings().ShardRate; set != 0 {
		return max(set, 0)
	}
	if s.hasLimits() && !s.pace.isUrgent {
		return defaultRate
	}
	return 0
}

// hasLimits reports whether the source's shard may have limits. Only Shardstream reports that it has none.
func (s *shard) hasLimits() bool {
	described := s.mirror.described()
	return described.HasShardLimits || !described.IsShardstream
}

// pageLimit returns the limit of the next call. A page has what the rate allows in a second, because AWS
// throttles all consumers for as long as it needs to serve a larger one.
func (s *shard) pageLimit() int {
	if s.pace.recordBytes == 0 {
		return s.firstPageLimit()
	}
	size, least := int64(pageBytes), int64(minPage)
	if rate := s.rate(); rate > 0 {
		size = min(size, rate)
		if !s.pace.wasSlow {
			least = 1
		}
	}
	limit := max(size/s.pace.recordBytes, least)
	if !s.reader.joined {
		limit++ // for the last copied record
	}
	return int(min(limit, maxPage))
}

// firstPageLimit asks for a large page if the copy begins at a moving trim horizon. The records after a small page
// could expire before the next call.
func (s *shard) firstPageLimit() int {
	if s.end == 0 && max(s.created*1000, s.mirror.stored.FromMs) < s.horizonMs(0) {
		return maxPage
	}
	return firstPage
}

// notePace learns from a page.
func (s *shard) notePace(page source.Page) {
	p, records := &s.pace, page.Records
	for _, r := range records {
		p.lastBytes += int64(len(r.Key) + len(r.Data))
	}
	n := len(records)
	if n > 0 {
		p.recordBytes = p.lastBytes/int64(n) + 1
	}
	p.isUrgent = n > 0 && page.BehindMs > retentionMs(s.mirror.described())-urgentMs
}

// throttledPause returns the pause after a throttle. It does not grow while records are about to expire.
func (s *shard) throttledPause(pause time.Duration) time.Duration {
	if s.pace.isUrgent {
		return min(pause, throttlePause)
	}
	return pause
}

// awaitRate waits until the rate has allowed the bytes of the poll that began at a time. It notices a new rate.
func (s *shard) awaitRate(ctx context.Context, began time.Time) {
	for s.pace.lastBytes > 0 && ctx.Err() == nil {
		rate := s.rate()
		if rate == 0 {
			break
		}
		left := time.Duration(s.pace.lastBytes)*time.Second/time.Duration(rate) - time.Since(began)
		if left <= 0 {
			break
		}
		_ = wait.For(ctx, min(left, time.Second))
	}
	s.pace.lastBytes = 0
}

// shortPause returns the time between the starts of two calls whose pages are not full.
func (s *shard) shortPause() time.Duration {
	if s.rate() > 0 && s.hasLimits() {
		return sharedCallPause
	}
	return callPause
}

// pollInterval returns the time from the start of a page's poll to that of the next poll.
func (s *shard) pollInterval(page *polledPage) time.Duration {
	switch {
	case page.atEnd:
		return refreshPause
	case page.isFull:
		return 0
	case page.hasCaughtUp() || (page.atTip && !page.isFirst):
		return s.mirror.pollInterval()
	}
	return s.shortPause()
}
