package pump

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"shardstream/gateway/delivery/outcall/function"
	"shardstream/internal/membudget"
	"shardstream/internal/wait"
)

// This file decides which batch may call a function next.

const (
	// After a throttle, the limit rises by one with each accepted call from the regainAfter-th on. While batches wait, it also
	// rises every regainEvery, because the running calls may hang.
	regainAfter, regainEvery = 4, 30 * time.Second
	longestGap               = 5 * time.Second
)

// slots shares the calls that one gateway makes to one function.
//
// The mapping with the fewest running calls goes first. Its shards take turns in rounds: each batch gets the round after its
// shard's previous one, or the current round if that is later. The lowest round goes first, and within a round the oldest
// record. Ordering by age alone would let one old backlog starve all other shards.
//
// A throttle lowers limit to the number of calls that still run. If the function throttles even a single call, gap also spaces
// out the starts of calls. Accepted calls shrink the gap and raise the limit again. A throttled batch keeps its round.
// Otherwise the shard that has just had a call would win each time, while the others pause.
type slots struct {
	mu      sync.Mutex
	f       *function.Function   // as the latest caller knows it, because the roles file can change
	users   map[string]*slotUser // by the mapping's id
	waiting map[*slotUser]bool
	running int
	round   uint64 // the highest that has had a call

	limit    int           // the calls at a time that throttles have shown to fit, or 0 for all
	limitAt  time.Time     // when limit was set
	accepted int           // calls since the last throttle
	gap      time.Duration // between the starts of calls, if the function throttles even a single call
	startAt  time.Time     // of the latest call
	timer    *time.Timer   // grants a slot that only time can free
}

// slotUser is a mapping's part of the slots, whose lock guards it.
type slotUser struct {
	memory       *membudget.Budget // for the mapping's events
	shards, held int
	queue        []*turn // sorted by compareTurns
}

// turn is a batch's place among those that wait.
type turn struct {
	round    uint64
	oldestMs int64
	granted  chan struct{}
}

func compareTurns(a, b *turn) int {
	return cmp.Or(cmp.Compare(a.round, b.round), cmp.Compare(a.oldestMs, b.oldestMs))
}

// caller is a shard's access to the slots.
type caller struct {
	slots     *slots
	user      *slotUser
	lastRound uint64
}

func newSlots() *slots {
	return &slots{users: make(map[string]*slotUser), waiting: make(map[*slotUser]bool)}
}

// join adds a shard of a mapping. The shard must call leave after its last call.
func (s *slots) join(mapping string) (c *caller, leave func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.users[mapping]
	if u == nil {
		u = &slotUser{memory: membudget.New(maxOwnEvents)}
		s.users[mapping] = u
	}
	u.shards++
	return &caller{slots: s, user: u}, func() {
		s.update(func() {
			u.shards--
			if u.shards == 0 {
				delete(s.users, mapping)
			}
		})
	}
}

// take waits for a slot. The caller must call free, unless take fails.
func (c *caller) take(ctx context.Context, f *function.Function, b *batch) error {
	t := &turn{granted: make(chan struct{})}
	if len(b.entries) > 0 {
		t.oldestMs = b.entries[0].arrivalMs
	}
	s, u := c.slots, c.user
	s.update(func() {
		if b.round == 0 {
			c.lastRound = max(c.lastRound+1, s.round)
			b.round = c.lastRound
		}
		s.f = f
		t.round = b.round
		i, _ := slices.BinarySearchFunc(u.queue, t, func(a, b *turn) int { return cmp.Or(compareTurns(a, b), -1) })
		u.queue = slices.Insert(u.queue, i, t)
		s.waiting[u] = true
	})
	select {
	case <-t.granted:
		return nil
	case <-ctx.Done():
	}
	s.update(func() {
		if i := slices.Index(u.queue, t); i >= 0 {
			s.dequeue(u, i)
		} else { // the slot came just as ctx ended
			s.hold(u, -1)
		}
	})
	return ctx.Err()
}

// free returns a batch's slot, and adapts the pace to the result of its call.
func (c *caller) free(b *batch, r function.Result) {
	s := c.slots
	s.update(func() {
		s.hold(c.user, -1)
		if r.Throttled() {
			// Widen the gap only if no other call runs and none was accepted since the last throttle, because a single throttle
			// may be chance. After many misses of one batch, the function may be refusing just that batch.
			if s.running == 0 && s.accepted == 0 && b.misses < quietMisses {
				s.gap = wait.Backoff{First: missBackoff.First, Max: longestGap}.Next(s.gap)
			}
			s.limit, s.limitAt = max(1, s.running), time.Now()
			s.accepted = 0
			return
		}
		b.round = 0
		if r.Outcome == function.NotReached {
			s.gap = 0 // each shard must soon show the problem
			return
		}
		if s.accepted == 0 {
			s.gap -= s.gap / 4
		} else { // two calls in a row show that the gap is wider than the function needs
			s.gap /= 2
		}
		if s.gap < time.Millisecond {
			s.gap = 0
		}
		s.accepted++
		if s.limit > 0 && s.accepted >= regainAfter {
			s.regain()
		}
	})
}

// isCalling reports whether the mapping holds a slot.
func (c *caller) isCalling() bool {
	c.slots.mu.Lock()
	defer c.slots.mu.Unlock()
	return c.user.held > 0
}

func (s *slots) isThrottled() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.limit > 0
}

func (s *slots) hold(u *slotUser, n int) {
	u.held += n
	s.running += n
}

func (s *slots) dequeue(u *slotUser, i int) {
	u.queue = slices.Delete(u.queue, i, i+1)
	if len(u.queue) == 0 {
		delete(s.waiting, u)
	}
}

func (s *slots) regain() {
	s.limit, s.limitAt = s.limit+1, time.Now()
	if s.limit >= s.f.Slots() {
		s.limit = 0
	}
}

// update runs change under the lock, and then grants the slots that are free.
func (s *slots) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
	for u := s.nextUser(); u != nil; u = s.nextUser() {
		due, limited := s.startAt.Add(s.gap), s.limit > 0 && s.running >= s.limit
		if limited {
			due = s.limitAt.Add(regainEvery)
		}
		switch now := time.Now(); {
		case now.Before(due):
			s.timer = time.AfterFunc(due.Sub(now), func() { s.update(func() {}) })
			return
		case limited:
			s.regain()
		default:
			s.round, s.startAt = max(s.round, u.queue[0].round), now
			close(u.queue[0].granted)
			s.dequeue(u, 0)
			s.hold(u, 1)
		}
	}
}

// nextUser returns the mapping that gets the next slot, or nil. If the function has several mappings, its
// last slot is for a mapping without a call (E7).
func (s *slots) nextUser() (next *slotUser) {
	if len(s.waiting) == 0 || s.running >= s.f.Slots() {
		return nil
	}
	for u := range s.waiting {
		if next == nil || cmp.Or(cmp.Compare(u.held, next.held), compareTurns(u.queue[0], next.queue[0])) < 0 {
			next = u
		}
	}
	if len(s.users) > len(s.waiting) && next.held > 0 && s.running == s.f.Slots()-1 {
		return nil
	}
	return next
}
