package shards

import (
	"sync"
	"sync/atomic"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A shard's leader applies these rules to the subscriptions of all gateways:
//
//   - A consumer has at most one subscription to a shard.
//   - A call is refused if the last successful one was less than takeoverAfter ago. A later
//     call replaces the running subscription.
//   - A consumer may call once a second.
//
// This state is not in the metadata, so the next leader begins without it. Subscriptions
// that continue there send their age.

const (
	takeoverAfter = 5 * time.Second
	// After a pause, a consumer may make two calls at once. So the second call fails with
	// AlreadyExists instead of LimitExceeded.
	callEvery = time.Second
	callBurst = 2
	// maxPositions limits the consumers whose position a shard keeps after their subscription.
	maxPositions = 1000
)

// consumerID identifies a registered consumer of a stream. If a consumer is registered
// again under the same name, createdS differs.
type consumerID struct {
	name     string
	createdS int64
}

// subscriptions holds the state of all consumers of a shard.
type subscriptions struct {
	mu         sync.Mutex
	byConsumer map[consumerID]*consumerState
}

// consumerState holds a consumer's last calls and its subscription. subscriptions.mu guards it.
type consumerState struct {
	running *subscription // nil if there is none
	ended   *subscription // the last subscription that ended with a position, or nil
	// These fields describe the last successful call, even if its subscription has ended.
	succeeded bool // false if there was none
	id        [16]byte
	pushed    *pushed
	startedAt time.Duration // by a monotonic clock
	burstAt   time.Duration // when a full burst of calls is allowed again

	skipped   uint64 // the records that were removed before they could be sent
	skippedMs int64  // when that count last rose, Unix ms
}

type subscription struct {
	pushed   *pushed
	replaced chan struct{} // closed when another subscription has replaced this one
	next     atomic.Uint64 // the offset after the last event
	epoch    atomic.Uint32 // the shard's epoch at the last event; 0 before the first event
}

// start starts or resumes a consumer's subscription, which replaces any running subscription. A gateway resumes a
// subscription after a broken connection or a change of the leader. That is no new call of the client, so the limits on calls
// do not apply, but it fails if a younger subscription has started meanwhile.
//
// Kinds: Invalid, LimitExceeded, AlreadyExists, and WrongState if a subscription is resumed after another has replaced it.
func (s *subscriptions) start(sub *pb.Subscription, now time.Duration) (*subscription, error) {
	const op = "broker.subscribe"
	if len(sub.Id) != 16 {
		return nil, stream.Errorf(stream.Invalid, op, "the subscription's id has %d bytes, want 16", len(sub.Id))
	}
	id, key := [16]byte(sub.Id), consumerID{sub.Consumer, sub.ConsumerCreatedS}
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.byConsumer[key]
	if t == nil {
		t = s.addLocked(key, now)
	}
	begun := now - time.Duration(sub.AgeMs)*time.Millisecond
	switch {
	case t.succeeded && t.id == id:
		begun = t.startedAt // the same subscription continues on another connection
	case sub.Resumed && t.succeeded && t.startedAt > begun:
		return nil, errReplaced
	case sub.Resumed:
	case t.id != id && !t.mayCall(now): // a gateway's retry of a failed call is no new call
		return nil, stream.Errorf(stream.LimitExceeded, op, "consumer %s calls more than once a second", sub.Consumer)
	case t.succeeded && now-t.startedAt < takeoverAfter:
		return nil, stream.Errorf(stream.AlreadyExists, op, "consumer %s has subscribed just now", sub.Consumer)
	}
	if t.running != nil {
		close(t.running.replaced)
		if t.running.epoch.Load() != 0 {
			t.ended = t.running
		}
	}
	if t.pushed == nil || t.id != id {
		t.pushed = new(pushed)
	}
	t.running = &subscription{pushed: t.pushed, replaced: make(chan struct{})}
	t.succeeded, t.id, t.startedAt = true, id, begun
	return t.running, nil
}

var errReplaced = stream.Errorf(stream.WrongState, "broker.subscribe", "another subscription of the consumer has taken over")

// mayCall reports whether a consumer may call now, and counts the call if it may. It is a token bucket: each call moves
// burstAt by callEvery, and burstAt may be at most callBurst calls ahead of now.
func (t *consumerState) mayCall(now time.Duration) bool {
	full := max(t.burstAt, now) + callEvery
	if full > now+callBurst*callEvery {
		return false
	}
	t.burstAt = full
	return true
}

// addLocked adds the state of a consumer, and removes states that have no effect any more.
func (s *subscriptions) addLocked(key consumerID, now time.Duration) *consumerState {
	if s.byConsumer == nil {
		s.byConsumer = make(map[consumerID]*consumerState)
	}
	for k, t := range s.byConsumer {
		keep := t.ended != nil && len(s.byConsumer) <= maxPositions
		if !keep && t.running == nil && (!t.succeeded || now-t.startedAt >= takeoverAfter) && t.burstAt <= now {
			delete(s.byConsumer, k)
		}
	}
	t := new(consumerState)
	s.byConsumer[key] = t
	return t
}

// end removes a subscription that has ended. served reports whether the subscription sent an event;
// if not, its call counts as failed.
func (s *subscriptions) end(sub *pb.Subscription, h *subscription, served bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.byConsumer[consumerID{sub.Consumer, sub.ConsumerCreatedS}]
	if t == nil || t.running != h {
		return // another subscription has replaced h
	}
	t.running = nil
	if h.epoch.Load() != 0 {
		t.ended = h
	}
	if !served {
		t.succeeded = false
	}
}

// countSkipped notes that a subscription has asked for an offset below the shard's start. Only the records after the
// consumer's last position are a loss. A consumer without a position in this epoch merely begins at the start.
func (s *subscriptions) countSkipped(sub *pb.Subscription, from, start stream.Offset, epoch uint32, nowMs int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.byConsumer[consumerID{sub.Consumer, sub.ConsumerCreatedS}]
	if t == nil {
		return
	}
	for _, h := range []*subscription{t.running, t.ended} {
		if h == nil || h.epoch.Load() != epoch {
			continue
		}
		if next := max(from, stream.Offset(h.next.Load())); next < start {
			t.skipped, t.skippedMs = t.skipped+uint64(start-next), nowMs
		}
		return
	}
}
