package consumers

import (
	"errors"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/tails"
	"shardstream/gateway/transport"
	"shardstream/internal/shardread"
	"shardstream/stream"
)

// This file decides what happens to a subscription whose client has stopped reading, or reads too slowly.

// checkStall implements transport.Events.CheckStall. The transport calls it while a write is blocked, and disconnects the client
// if it returns an error. A client may pause as long as that harms nobody. Before the write is overdue, only a shutdown or a
// consumer that gets no memory at all ends it.
func (s *subscription) checkStall(stall transport.Stall) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.yieldPending()
	_, gone := s.look()
	switch {
	case s.c.Draining.Err() != nil:
		return errors.New("the gateway is shutting down")
	case stall.Paused && (s.hold.StarvesOthers() || s.reader.StarvesOthers()):
		return errors.New("another consumer gets no memory")
	case !stall.Overdue:
		return nil
	case s.ctx.Err() != nil:
		return errors.New("the subscription has ended")
	case gone != nil:
		return errors.New("the stream, shard or consumer no longer exists")
	case !s.isAuthorized():
		return errors.New("the client has lost its permission")
	case s.hold.IsContended(), s.c.ReadMemory.Feeds.Waiting() > 0:
		return errors.New("other subscriptions are waiting for memory")
	case s.isReplaced():
		return errors.New("another subscription of the consumer has taken over")
	}
	return nil
}

// yieldPending drops the leader's message if memory is scarce, so that a slow client does not hold a large batch for minutes
// while others wait. The subscription reads the remaining records again when the client is ready for them.
func (s *subscription) yieldPending() {
	holdsRecord := s.oversized != nil && s.oversized.buffer != nil
	isScarce := s.reader.IsScarce() || (holdsRecord && s.hold.IsScarce())
	if s.pending == nil || !isScarce {
		return
	}
	if holdsRecord {
		s.oversized.keepExcerpt()
		s.hold.Shrink(oversizedMemory)
	}
	s.pending, s.ended = nil, false
	s.reader.Rewind()
}

// isReplaced asks the leader whether a newer subscription has taken over. A blocked subscription asks for no events, so the
// leader has no other way to tell it. The question costs a read, so isReplaced asks at most twice per BodyGrace.
func (s *subscription) isReplaced() bool {
	if s.began.IsZero() || time.Since(s.probed) < s.c.Config.BodyGrace/2 {
		return false
	}
	s.probed = time.Now()
	at := tails.Position{Offset: max(s.next, shardread.EndOf(s.pending.GetBatches())), AtTip: s.atTip}
	return operation.KindOf(s.reader.Probe(s.ctx, at)) == stream.WrongState
}

func (s *subscription) reportDisconnect(reason error) {
	s.metrics.Disconnects.Inc()
	s.c.Log.Warn("disconnected a subscriber that was not reading its events", "reason", reason,
		"stream", s.t.Stream.Name, "shard", stream.ShardName(s.t.Shard.Number), "consumer", s.consumer.Name, "client", s.c.From)
}
