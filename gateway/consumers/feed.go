package consumers

import (
	"context"
	"time"

	"shardstream/internal/membudget"
	"shardstream/internal/rpc"
)

const (
	// unreservedBytes is what a leader may send to any subscription. The limit on subscriptions covers it.
	unreservedBytes = 16 << 10
	// A standing feed takes events of standingEvent bytes, or of one batch up to maxStandingEvent.
	standingEvent    = 256 << 10
	maxStandingEvent = 2 << 20
	// turnBytes is the least that a subscription gets for one wait.
	turnBytes = 64 << 10
)

// A feed is what a subscription's Tail may bring. The memory is reserved before the leader sends. There are three kinds:
//
//   - While half the budget is free, a standing feed has no end. It reserves one event and the window of the Tail.
//   - A turn reserves a number of bytes, and ends after them. Subscriptions wait for their turns.
//   - An unreserved feed ends after a few bytes. It is for a subscription that waits for new records.
type feed struct {
	hold                   membudget.Hold
	eventBytes, totalBytes uint32 // for the TailRequest
	needs                  uint32 // not 0 once the feed has ended: the size of the next batch
}

func (f *feed) isStanding() bool { return f.totalBytes == 0 }
func (f *feed) isTurn() bool     { return f.totalBytes > unreservedBytes }

// share returns the subscription's share of a budget.
func (s *subscription) share(b *membudget.Budget) membudget.Share {
	return b.ForReader(s.c.Owner, s.atTip)
}

func (s *subscription) hasAmpleMemory() bool {
	feeds := s.c.ReadMemory.Feeds
	return s.share(feeds).Has(feeds.Size / 2)
}

// renewFeed replaces the feed, and closes the Tail of the old one. It returns false if it gets no memory in time.
func (s *subscription) renewFeed(until time.Time) bool {
	f, share, copies := &s.feed, s.share(s.c.ReadMemory.Feeds), int64(1)
	if len(s.t.Stream.DataKeys) > 0 {
		copies = 2
	}
	f.hold.Release()
	standing, turn := max(f.needs+f.needs/4, standingEvent), max(f.needs, turnBytes)
	switch {
	case standing <= maxStandingEvent && s.hasAmpleMemory() && f.hold.TrySet(share, copies*int64(standing)+rpc.TailWindow):
		f.eventBytes, f.totalBytes = standing, 0
	case f.needs == 0 || f.needs <= unreservedBytes && s.atTip:
		f.eventBytes, f.totalBytes = unreservedBytes, unreservedBytes
	default:
		waiting, cancel := context.WithDeadline(s.ctx, until)
		defer cancel()
		if f.hold.Set(waiting, share, copies*int64(turn)) != nil {
			return false
		}
		f.eventBytes, f.totalBytes = turn, turn
	}
	f.needs = 0
	s.hangUp(nil)
	return true
}

// needsNewFeed reports whether the feed has ended, or would keep memory from others while no record arrives.
func (s *subscription) needsNewFeed() bool {
	switch {
	case s.feed.needs > 0:
		return true
	case s.tail == nil:
		return false
	case s.feed.isStanding():
		return s.isIdle && !s.hasAmpleMemory()
	}
	return s.feed.isTurn() && uint64(s.next) >= s.tip.HighWatermark
}
