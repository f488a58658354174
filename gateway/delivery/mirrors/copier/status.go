package copier

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/ownstore/mirrorstate"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// The copier regularly saves a mirror's status in the lease store, where commands and the console read it. The status has
// the mirror's error, its gaps (records that the source deleted before their copy), and the times up to which it is complete.

const (
	saveEvery = 2 * time.Second
	shownGaps = 10
)

// keepSaving saves the status. If that fails, the status gets old, and its readers report that.
func (m *mirror) keepSaving(ctx context.Context) {
	for pause := firstPause; wait.For(ctx, pause) == nil; pause = saveEvery {
		_ = m.save(ctx)
	}
}

func (m *mirror) save(ctx context.Context) error {
	select {
	case m.saving <- struct{}{}:
		defer func() { <-m.saving }()
	case <-ctx.Done():
		return ctx.Err()
	}
	m.mu.Lock()
	m.sumLocked()
	// After a handover, the previous owner's error stays until this gateway has reached the source.
	if shown := m.shownLocked(); shown != nil || m.hasPolledLocked() {
		m.status.Error = shown
	}
	m.status.Gateway = m.cfg.Name
	m.status.AtMs = max(m.status.AtMs, m.cfg.NowMs())
	status := proto.CloneOf(m.status)
	m.mu.Unlock()
	return mirrorstate.Store(m.cfg.Store).SaveMirror(ctx, m.stored.Id, m.epoch, status)
}

// isAhead reports whether the cluster's time was turned back. The mirror's times only rise, so they would vouch for
// records that have yet to come. The work must then begin again without them.
func (m *mirror) isAhead() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	latestMs := max(m.status.AtMs, m.status.CompleteMs, m.status.ThroughMs, m.status.CopiedMs, m.sourceState.matchedMs)
	for _, s := range m.shards {
		latestMs = max(latestMs, s.throughMs)
	}
	return latestMs > m.cfg.NowMs()+AheadMs
}

func (m *mirror) hasPolledLocked() bool {
	for _, s := range m.shards {
		if !s.hasPolled {
			return false
		}
	}
	return len(m.shards) > 0
}

// shownLocked returns the oldest error that has lasted long enough to be shown, or nil.
func (m *mirror) shownLocked() (shown *pb.MirrorError) {
	nowMs := m.cfg.NowMs()
	for _, f := range m.failures {
		isOldest := shown == nil || cmp.Or(cmp.Compare(f.sinceMs, shown.SinceMs), cmp.Compare(f.text, shown.Text)) < 0
		if f.showMs <= nowMs && isOldest {
			shown = &pb.MirrorError{Text: f.text, PublicText: f.publicText, SinceMs: f.sinceMs}
		}
	}
	return shown
}

// sumLocked advances the times that hold for all shards. At CompleteMs, all shards had caught up. At ThroughMs, each had
// caught up, or has copied a record that arrived then, so that time gives the lag. No time ever decreases.
func (m *mirror) sumLocked() {
	if len(m.shards) == 0 {
		return
	}
	throughMs, completeMs := int64(math.MaxInt64), m.sourceState.matchedMs
	checkedMs := m.sourceState.confirmedAt.UnixMilli() // later polls may have read another stream
	for _, s := range m.shards {
		throughMs = min(throughMs, s.throughMs)
		checkedMs = min(checkedMs, s.checkedMs)
	}
	for _, number := range m.sourceState.open {
		if s := m.shards[number]; s != nil {
			completeMs = min(completeMs, s.caughtUpMs)
		} else {
			completeMs = 0
		}
	}
	m.status.ThroughMs = max(m.status.ThroughMs, throughMs)
	m.status.CheckedMs = max(m.status.CheckedMs, checkedMs)
	m.status.CompleteMs = max(m.status.CompleteMs, completeMs)
}

// countGap saves a gap before the records after it are stored, because afterwards nothing could find it again (M1).
func (m *mirror) countGap(ctx context.Context, gap *pb.MirrorGap) error {
	m.mu.Lock()
	// A repeated attempt finds the same gap. More records can have expired meanwhile, so it still becomes the newest.
	gaps := slices.DeleteFunc(m.status.LastGaps, func(g *pb.MirrorGap) bool { return g.Shard == gap.Shard && g.Offset == gap.Offset })
	if len(gaps) == len(m.status.LastGaps) {
		m.status.Gaps++
		m.log.Warn("records may have expired at a mirror's source before their copy", "shard", stream.ShardName(gap.Shard), "after", gap.After, "before", gap.Before)
	}
	m.status.LastGaps = append(gaps[max(0, len(gaps)-shownGaps+1):], gap)
	m.mu.Unlock()
	return m.save(ctx)
}
