// Package iosched shares a broker's volume between the journal and all other I/O of records, the background I/O.
//
// A volume serves requests in their order of arrival, so each byte in its queue delays the journal, and with it every put.
// Background operations are therefore cut into slices, and each slice is a request that waits for admission. There are two
// modes:
//   - Normally, only a window of bytes is in flight at a time, so that the journal's writes find a short queue (window.go).
//   - While puts saturate the volume (load.go), the window alone would starve the background I/O. So each journal write also
//     earns every active class a credit in bytes, by its weight. A class with credit may exceed the window, and the journal
//     waits until reads have spent theirs (journal.go).
//
// Within a class, the owners of requests, which are streams, get equal bytes (queue.go). A catch-up is the copying of old
// batches to a follower that is behind. Its bytes go through the journal too, and the live bytes of a journal write are the
// others.
package iosched

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// A Class is a kind of background I/O. Each class may always have one request in flight. The rest of the window goes to
// the classes in this order.
type Class int

const (
	Flush   Class = iota // writes that free the memory, the journal and the shared files
	CatchUp              // a follower's journal writes of old batches
	Repair               // a leader's reads for a catch-up, and the reads that a broker needs to serve a shard
	Replay               // reads for consumers, backups, the archive and the scrub
	classes = iota
)

// weights holds the bytes that each class gets on a saturated volume, per byte of puts in the journal. A class that has to
// overtake the puts needs more than 1.
var weights = [classes]float64{Flush: 2, CatchUp: 2, Repair: 1.5, Replay: 1}

const (
	// maxWeight limits the sum of the weights of the active classes other than Flush; grantLocked scales them down to it. Puts
	// keep half of the volume and write each byte twice, so the other half has at most 2 bytes for each byte of puts. If the
	// classes earned more credit than they can spend, those with many callers would crowd out those with one.
	maxWeight = 1.8
	// minCost is the least that a request counts, because volumes also limit the number of operations.
	minCost = 16 << 10
	// maxCredit is the most bytes that a class can save up.
	maxCredit = 8 << 20
	// hungAfter is the time after which a request no longer counts, so that a read of a bad sector does not block all others.
	hungAfter = time.Second
	// recheckEvery is how often a waiting request looks for the end of a pause, and for hung requests.
	recheckEvery = 50 * time.Millisecond
	// idleGap is how long a class stays active after a request, because many callers make one request at a time.
	idleGap  = 10 * time.Millisecond
	pageSize = 4 << 10
)

// ErrCanceled means that an operation's context ended before its turn. It says nothing about the file.
var ErrCanceled = fmt.Errorf("waiting for the disk: %w", context.Canceled)

// A Scheduler admits the I/O of one record log. It has no goroutine.
type Scheduler struct {
	isUrgent    func() bool
	creditSpent chan struct{} // capacity 1; wakes the journal

	mu            sync.Mutex
	window        window
	load          load
	classes       [classes]classState
	running       []*request
	waited        time.Duration
	roundTrips    int       // of the running journal write
	yieldUntil    time.Time // the latest start of the next journal write
	reservedUntil time.Time // see ReserveRepairShare
}

type classState struct {
	waiting  queue
	inFlight int // bytes
	credit   int // bytes; it counts only while the volume is saturated
	granted  int // bytes of credit that a recent large journal write has earned
	endedAt  time.Time
}

// New returns a scheduler. While isUrgent returns true, flushes do not wait, because puts would soon have to wait for them.
func New(isUrgent func() bool) *Scheduler {
	now := time.Now()
	return &Scheduler{
		isUrgent: isUrgent, creditSpent: make(chan struct{}, 1),
		window: window{size: initialWindow, usedAt: now}, load: load{measuredAt: now},
	}
}

// Admit waits until an operation of about one Slice may run. The caller must call done when the operation has ended.
func (s *Scheduler) Admit(class Class, bytes int) (done func()) {
	done, _ = s.admit(context.Background(), &request{class: class, cost: bytes, began: time.Now()})
	return done
}

// admit fails only with ErrCanceled.
func (s *Scheduler) admit(ctx context.Context, r *request) (done func(), _ error) {
	if ctx.Err() != nil {
		return nil, ErrCanceled
	}
	r.cost, r.since, r.admitted = max(r.cost, minCost), time.Now(), make(chan struct{})
	done = func() { s.finish(r) }
	if s.enqueue(r, r.class == Flush && s.isUrgent()) {
		return done, nil
	}
	recheck := time.NewTicker(recheckEvery)
	defer recheck.Stop()
	for {
		select {
		case <-r.admitted:
			return done, nil
		case <-ctx.Done():
			s.finish(r)
			return nil, ErrCanceled
		case <-recheck.C:
			s.mu.Lock()
			s.measureLocked()
			s.dispatchLocked()
			s.mu.Unlock()
		}
	}
}

// enqueue reports whether the request may run at once.
func (s *Scheduler) enqueue(r *request, isUrgent bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measureLocked()
	waiting := &s.classes[r.class].waiting
	waiting.add(r)
	for isUrgent && !waiting.isEmpty() {
		s.startLocked(waiting.take())
	}
	s.dispatchLocked()
	return waiting.isEmpty()
}

// finish ends a request that is running or waiting.
func (s *Scheduler) finish(r *request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measureLocked()
	if s.classes[r.class].waiting.remove(r) {
		s.waited += time.Since(r.since)
	}
	s.stopCountingLocked(func(other *request) bool { return other == r })
	s.classes[r.class].endedAt = time.Now()
	s.dispatchLocked()
}

func (s *Scheduler) stopCountingLocked(matches func(*request) bool) {
	s.running = slices.DeleteFunc(s.running, func(r *request) bool {
		if !matches(r) {
			return false
		}
		s.classes[r.class].inFlight -= r.cost
		s.classes[r.class].waiting.end(r)
		return true
	})
}

// measureLocked must precede each change of the bytes in flight.
func (s *Scheduler) measureLocked() { s.load.measure(s.inFlightLocked()) }

// dispatchLocked starts the waiting requests that may run now.
func (s *Scheduler) dispatchLocked() {
	now := time.Now()
	s.stopCountingLocked(func(r *request) bool { return now.Sub(r.since) >= hungAfter })
	room := s.window.limit() - s.inFlightLocked()
	for class := range Class(classes) {
		c := &s.classes[class]
		// While a catch-up or a repair is active, replays get only their one guaranteed request, and their credit.
		if class == Replay && (s.isActiveLocked(CatchUp) || s.isActiveLocked(Repair)) {
			room = 0
		}
		isPaused := class != Flush && s.window.isPaused()
		for !c.waiting.isEmpty() {
			// A request that does not fit still reserves its room, or smaller requests of later classes would overtake it.
			room -= c.waiting.next().cost
			fits := !isPaused && (room >= 0 || c.inFlight == 0)
			mayStart := fits || s.mayUseCreditLocked(class)
			if !mayStart {
				break
			}
			s.startLocked(c.waiting.take())
		}
	}
}

// mayUseCreditLocked reports whether a class's next request may exceed the window.
func (s *Scheduler) mayUseCreditLocked(class Class) bool {
	return s.creditLocked(class) > 0 && !s.classes[class].waiting.wouldCrowdOut()
}

func (s *Scheduler) startLocked(r *request) {
	s.waited += time.Since(r.since)
	r.since = time.Now()
	s.running = append(s.running, r)
	s.classes[r.class].inFlight += r.cost
	s.spendLocked(r)
	s.window.noteInFlight(s.inFlightLocked())
	close(r.admitted)
}

func (s *Scheduler) isActiveLocked(class Class) bool {
	c := &s.classes[class]
	return c.inFlight > 0 || !c.waiting.isEmpty() || time.Since(c.endedAt) < idleGap
}

// hasDemandLocked reports whether a class claims its share.
func (s *Scheduler) hasDemandLocked(class Class) bool {
	return s.isActiveLocked(class) || (class == Repair && time.Now().Before(s.reservedUntil))
}

func (s *Scheduler) creditLocked(class Class) int {
	if !s.load.isSaturated() {
		return 0
	}
	return s.classes[class].credit
}

func (s *Scheduler) inFlightLocked() (bytes int) {
	for class := range s.classes {
		bytes += s.classes[class].inFlight
	}
	return bytes
}

// Slice is SliceOf for the I/O that has no owner.
func (s *Scheduler) Slice(class Class) int { return s.SliceOf(0, class) }

// SliceOf returns the most bytes for one request of an owner, in whole pages. A caller that makes one request at a time can get
// its share of the disk only through the size of its requests. So the result is the largest of these:
//   - half of the window, or a quarter for a replay;
//   - the owner's equal part of its class's credit;
//   - the owner's arrears, up to three quarters of the window, or on a saturated volume up to the credit of one journal write.
func (s *Scheduler) SliceOf(owner uint64, class Class) int {
	if class == Flush && s.isUrgent() {
		return maxWindow
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measureLocked()
	c := &s.classes[class]
	slice := max(s.window.limit()/2, minWindow)         // smaller slices would use up a volume's operations
	mostArrears := max(s.window.limit()*3/4, minWindow) // leaves room for one slice of another owner
	if s.load.isSaturated() {
		mostArrears = max(mostArrears, c.granted)
	}
	if class == Replay {
		slice /= 2
	}
	credit := s.creditLocked(class) / (1 + c.waiting.rivals(owner))
	arrears := min(c.waiting.arrears(owner), mostArrears)
	return max(slice, credit, arrears) / pageSize * pageSize
}

// Window returns how many bytes of background I/O may be in flight now, beyond any credit.
func (s *Scheduler) Window() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.window.limit()
}

// Waited returns the total time that requests have waited.
func (s *Scheduler) Waited() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.waited
}
