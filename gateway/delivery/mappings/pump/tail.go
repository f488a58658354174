package pump

import (
	"context"
	"time"

	"shardstream/gateway/cluster/reader"
	"shardstream/gateway/cluster/tails"
	"shardstream/internal/shardread"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file follows the end of a shard as a subscription does, and at the same pace.

const (
	// maxTailLagMs is how far a shard may fall behind before it reads a backlog instead.
	maxTailLagMs = 5000
	// maxTailDelay is how long a shard waits for records that the leader is known to have. Subscriptions may hold the memory.
	maxTailDelay = time.Second
	// tipLifeMs is how long a high watermark can end a cycle. An older one would keep the batches of a slow function from filling.
	tipLifeMs = 100
)

// TailReader has the methods of a tails.Reader that a mapping needs.
type TailReader interface {
	Next(ctx context.Context, at tails.Position, due time.Time) (*pb.TailEvent, error)
	Release()
	Close()
}

// tail is a shard's position at its leader. It holds records only from awaitEvent to release, so a slow function ties up
// none of the subscriptions' memory (E7). Only the shard's goroutine uses it.
type tail struct {
	reader TailReader      // nil until the shard waits
	ctx    context.Context // of the route with which reader began

	isLive        bool   // events can continue at next
	next          uint64 // the end of the leader's last page
	highWatermark uint64 // of that page
	seenMs        int64  // when that page arrived
}

// note records a page from the leader. event is the page's source, or nil after a Read call. The shard follows events once a
// page has reached the high watermark, and for as long as the events keep up with the shard's end. Otherwise it uses Read
// calls.
func (t *tail) note(p shardread.Page, event *pb.TailEvent, nowMs int64) {
	isRecent := p.Records > 0 && p.LastArrivalMs-p.ArrivalMs < maxTailLagMs
	continues := event != nil && !p.More && (isRecent || event.NeedsBytes > 0)
	t.isLive = p.End >= p.HighWatermark || continues
	t.next, t.highWatermark, t.seenMs = p.End, p.HighWatermark, nowMs
	if event == nil || !t.isLive {
		t.close()
	}
}

// endsAt reports whether the leader has just reported an offset as the shard's end.
func (t *tail) endsAt(offset uint64, nowMs int64) bool {
	return offset == t.highWatermark && nowMs-t.seenMs < tipLifeMs
}

func (t *tail) release() {
	if t.reader != nil {
		t.reader.Release()
	}
}

func (t *tail) close() {
	if t.reader != nil {
		t.reader.Close()
		t.reader = nil
	}
}

// awaitEvent waits for the leader's event at an offset, at most for limit, or until the shard's metadata changes. It returns nil if
// the caller must read instead. That read also reports errors. behind means that the caller cannot wait for new records.
func (s *shard) awaitEvent(offset uint64, behind bool, limit time.Duration) *pb.TailEvent {
	t := &s.tail
	hasMore := offset < t.highWatermark
	if !t.isLive || offset != t.next || (behind && !hasMore) {
		return nil
	}
	t.isLive = false // until the scan has used the event
	route := s.route.Load()
	_, v, sh, err := s.locate()
	if err != nil || metadata.EndsAt(sh, offset) || s.isRecovered(sh) {
		return nil
	}
	if t.reader == nil {
		t.reader = s.cfg.NewTailReader(tails.ReaderConfig{
			Shard: stream.ShardID{Stream: stream.StreamID(v.Id), Number: s.number},
			Owner: reader.DeliveriesOwner, Stream: v.Name, Part: s.worker.id, OnDemand: true,
		})
		t.ctx = route.ctx
	}
	if hasMore {
		limit = min(limit, maxTailDelay)
	}
	deadline := time.Now().Add(limit)
	event, err := t.reader.Next(t.ctx, tails.Position{Offset: stream.Offset(offset), AtTip: true}, deadline.Add(-tails.Grace))
	if err == nil && !event.Ended { // only the metadata ends a shard
		return event
	}
	t.close()
	_ = wait.For(t.ctx, min(time.Until(deadline), longestSettling))
	return nil
}
