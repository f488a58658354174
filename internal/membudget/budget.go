// Package membudget divides a process's memory among its requests.
//
// A Budget is a number of bytes, which callers reserve before they allocate. Each owner, such as an access key, uses it through a
// Share, so that no owner can take all of it. A share can be divided into parts, such as one for each stream, and a part into
// subparts. None of these has a fixed size: what each may take depends on what is free at the moment.
//
// The package also finds the process's memory limit (limit.go), and tunes the garbage collector (heap.go).
package membudget

import (
	"container/list"
	"context"
	"sync"

	"shardstream/stream"
)

// shareFactor sets an owner's share of a budget: an owner gets more only while it holds at most
// shareFactor times what is free. So a lone owner can use three quarters, and n owners that take all
// they can leave 1/(3n+1) for the next.
const shareFactor = 3

// Budget limits the total bytes that requests hold in memory. If too few bytes are free, callers
// wait. The owner that holds the least goes first, and within it the part that holds the least. A part's
// callers go in order of arrival. The budget's own methods act for the owner "", who may use everything.
type Budget struct {
	Share
	Size int64 // total bytes; never changes

	mu struct {
		sync.Mutex
		used    int64
		held    map[string]int64     // by owner, except ""
		parts   map[Share]partUsage  // no value is zero
		waiters map[Share]*list.List // elements are *budgetWaiter, and no list is empty
	}
}

// Share is one owner's access to a Budget.
type Share struct {
	budget  *Budget
	owner   string
	part    string // "" for the whole share
	subpart string // "" for the whole part
}

type budgetWaiter struct {
	n     int64
	ready chan struct{} // closed once the n bytes are reserved
}

// New returns a budget of some bytes.
func New(size int64) *Budget {
	b := &Budget{Size: size}
	b.Share = b.For("")
	b.mu.held = make(map[string]int64)
	b.mu.parts = make(map[Share]partUsage)
	b.mu.waiters = make(map[Share]*list.List)
	return b
}

// For returns the share of an owner, such as an access key or an address.
func (b *Budget) For(owner string) Share { return Share{budget: b, owner: owner} }

// TryAcquire reserves n bytes without waiting, and reports whether it
// succeeded.
func (s Share) TryAcquire(n int64) bool {
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	if !s.hasLocked(n) {
		return false
	}
	s.addLocked(n)
	return true
}

// Has reports whether TryAcquire(n) would succeed.
func (s Share) Has(n int64) bool {
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	return s.hasLocked(n)
}

// hasLocked reports whether s may take n bytes now. It may overtake the waiting callers only if it would go before them all.
func (s Share) hasLocked(n int64) bool {
	next, queue := s.budget.nextLocked()
	return (queue == nil || s.precedesLocked(next)) && s.fitsLocked(n) && !s.isPartFullLocked()
}

// precedesLocked reports whether s goes before other. It compares what their owners hold, then their parts, then their subparts.
func (s Share) precedesLocked(other Share) bool {
	if held, otherHeld := s.heldLocked(), other.heldLocked(); held != otherHeld {
		return held < otherHeld
	}
	if held, otherHeld := s.outerPartHeldLocked(), other.outerPartHeldLocked(); held != otherHeld {
		return held < otherHeld
	}
	return s.partHeldLocked() < other.partHeldLocked()
}

func (s Share) heldLocked() int64 { return s.budget.mu.held[s.owner] }

func (s Share) fitsLocked(n int64) bool {
	free := s.budget.Size - s.budget.mu.used
	return n <= free && s.heldLocked()/shareFactor <= free
}

func (s Share) addLocked(n int64) {
	b := s.budget
	b.mu.used += n
	s.addToPartLocked(n)
	if s.owner == "" {
		return
	}
	b.mu.held[s.owner] += n
	if s.heldLocked() == 0 {
		delete(b.mu.held, s.owner)
	}
}

// Acquire waits until it can reserve n bytes. n must not exceed Size. Acquire
// fails with Kind Throttled if ctx ends first.
func (s Share) Acquire(ctx context.Context, n int64) error {
	b := s.budget
	b.mu.Lock()
	if s.hasLocked(n) {
		s.addLocked(n)
		b.mu.Unlock()
		return nil
	}
	if b.mu.waiters[s] == nil {
		b.mu.waiters[s] = list.New()
	}
	w := &budgetWaiter{n: n, ready: make(chan struct{})}
	place := b.mu.waiters[s].PushBack(w)
	b.mu.Unlock()
	select {
	case <-w.ready:
		return nil
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case <-w.ready: // the bytes were granted just as ctx ended
		s.addLocked(-n)
	default:
		s.dequeueLocked(place)
	}
	b.wakeLocked()
	return stream.Errorf(stream.Throttled, "gateway.budget", "%d bytes of bodies are in flight", b.mu.used)
}

func (s Share) dequeueLocked(place *list.Element) {
	queue := s.budget.mu.waiters[s]
	queue.Remove(place)
	if queue.Len() == 0 {
		delete(s.budget.mu.waiters, s)
	}
}

func (s Share) Release(n int64) {
	if n == 0 {
		return
	}
	s.budget.mu.Lock()
	s.addLocked(-n)
	s.budget.wakeLocked()
	s.budget.mu.Unlock()
}

// nextLocked returns the waiting share that goes first, or a nil queue. It skips full parts, so that they block nobody.
func (b *Budget) nextLocked() (next Share, queue *list.List) {
	for s, q := range b.mu.waiters {
		if (queue == nil || s.precedesLocked(next)) && !s.isPartFullLocked() {
			next, queue = s, q
		}
	}
	return next, queue
}

func (b *Budget) wakeLocked() {
	for s, queue := b.nextLocked(); queue != nil; s, queue = b.nextLocked() {
		w := queue.Front().Value.(*budgetWaiter)
		// Nobody overtakes the first waiter, or small requests could starve a large one.
		if !s.fitsLocked(w.n) {
			return
		}
		s.addLocked(w.n)
		s.dequeueLocked(queue.Front())
		close(w.ready)
	}
}

// Waiting returns the number of callers that are blocked in Acquire.
func (b *Budget) Waiting() (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, queue := range b.mu.waiters {
		n += queue.Len()
	}
	return n
}

func (b *Budget) InUse() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.used
}
