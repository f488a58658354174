// Package iosched admits a broker's background I/O, so that the journal's writes find a short queue at the disk.
//
// The journal never waits here, and only reports its writes. All other I/O is cut into slices, and only a window of
// bytes is in flight at a time. window.go adapts that window to the journal's latency.
package iosched

import (
	"slices"
	"sync"
	"time"
)

// A Class is a kind of background I/O. Each class may always have one request in flight, so none starves. The rest of the
// window goes to the classes in this order.
type Class int

const (
	Flush   Class = iota // writes that free the memory, the journal and the shared files
	Repair               // catch-up at both ends, and the reads that a broker needs to serve a shard
	Replay               // reads for consumers, backups, the archive and the scrub
	classes = iota
)

const (
	// minCost is the least that a request counts, because volumes also limit the number of operations.
	minCost = 16 << 10
	// hungAfter is the time after which a request no longer counts, so that a read of a bad sector does not block all others.
	hungAfter = time.Second
	// recheckEvery is how often a waiting request looks for the end of a pause, and for hung requests.
	recheckEvery = 50 * time.Millisecond
	// repairGap is how long a repair keeps its priority between two requests, because its caller makes one at a time.
	repairGap = 2 * time.Millisecond
	pageSize  = 4 << 10
)

// A Scheduler admits the background I/O of one record log. It has no goroutine.
type Scheduler struct {
	isUrgent func() bool

	mu         sync.Mutex
	window     window
	running    []*request
	waiting    [classes][]*request // each has a blocked caller
	waited     time.Duration
	repairedAt time.Time // when the last request of the class Repair ended
}

type request struct {
	class    Class
	cost     int
	owner    uint64
	round    int           // each owner has one request in a round of its class
	since    time.Time     // when it began to wait, and then when it was admitted
	admitted chan struct{} // closed when it may run
}

// New returns a scheduler. While isUrgent returns true, flushes do not wait, because puts would soon have to wait for them.
func New(isUrgent func() bool) *Scheduler {
	return &Scheduler{isUrgent: isUrgent, window: window{size: initialWindow, usedAt: time.Now()}}
}

// Admit waits until an operation of about one Slice may run. The caller must call done when the operation has ended.
func (s *Scheduler) Admit(class Class, bytes int) (done func()) { return s.admit(class, 0, bytes) }

func (s *Scheduler) admit(class Class, owner uint64, bytes int) (done func()) {
	r := &request{class: class, owner: owner, cost: max(bytes, minCost), since: time.Now(), admitted: make(chan struct{})}
	done = func() { s.finish(r) }
	if s.enqueue(r, class == Flush && s.isUrgent()) {
		return done
	}
	recheck := time.NewTicker(recheckEvery)
	defer recheck.Stop()
	for {
		select {
		case <-r.admitted:
			return done
		case <-recheck.C:
			s.mu.Lock()
			s.dispatchLocked()
			s.mu.Unlock()
		}
	}
}

// enqueue reports whether the request may run at once.
func (s *Scheduler) enqueue(r *request, isUrgent bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting[r.class] = insertInTurn(s.waiting[r.class], r)
	for isUrgent && len(s.waiting[r.class]) > 0 {
		s.startLocked(r.class)
	}
	s.dispatchLocked()
	return len(s.waiting[r.class]) == 0
}

// insertInTurn puts a request at the end of the first later round that has none of its owner's requests.
func insertInTurn(queue []*request, r *request) []*request {
	if len(queue) > 0 {
		r.round = queue[0].round + 1 // owners that keep returning must not hold the current round open
	}
	at := 0
	for i, other := range queue {
		if other.owner == r.owner {
			r.round = other.round + 1
		}
		if other.round <= r.round {
			at = i + 1
		}
	}
	return slices.Insert(queue, at, r)
}

func (s *Scheduler) finish(r *request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = slices.DeleteFunc(s.running, func(other *request) bool { return other == r })
	if r.class == Repair {
		s.repairedAt = time.Now()
	}
	s.dispatchLocked()
}

// dispatchLocked starts the waiting requests that may run now.
func (s *Scheduler) dispatchLocked() {
	s.running = slices.DeleteFunc(s.running, func(r *request) bool { return time.Since(r.since) >= hungAfter })
	room := s.window.limit() - s.inFlightLocked()
	for class := range Class(classes) {
		if class != Flush && s.window.isPaused() {
			return
		}
		if class == Replay && (s.isRunningLocked(Repair) || time.Since(s.repairedAt) < repairGap) {
			room = 0
		}
		for len(s.waiting[class]) > 0 {
			// A request that does not fit still reserves its room, or smaller requests of later classes would overtake it.
			room -= s.waiting[class][0].cost
			if room < 0 && s.isRunningLocked(class) {
				break
			}
			s.startLocked(class)
		}
	}
}

// startLocked starts the first waiting request of a class.
func (s *Scheduler) startLocked(class Class) {
	r := s.waiting[class][0]
	s.waiting[class] = slices.Delete(s.waiting[class], 0, 1)
	s.waited += time.Since(r.since)
	r.since = time.Now()
	s.running = append(s.running, r)
	s.window.noteInFlight(s.inFlightLocked())
	close(r.admitted)
}

func (s *Scheduler) isRunningLocked(class Class) bool {
	return slices.ContainsFunc(s.running, func(r *request) bool { return r.class == class })
}

func (s *Scheduler) inFlightLocked() (bytes int) {
	for _, r := range s.running {
		bytes += r.cost
	}
	return bytes
}

// Slice returns the most bytes for one operation, in whole pages. Replays get smaller slices, because a class with a single
// caller can gain its larger share of the disk only through the size of its operations.
func (s *Scheduler) Slice(class Class) int {
	if class == Flush && s.isUrgent() {
		return maxWindow
	}
	slice := max(s.Window()/2, minWindow) // smaller slices would use up a volume's operations
	if class == Replay {
		slice /= 2
	}
	return slice / pageSize * pageSize
}

// Window returns how many bytes of background I/O may be in flight now.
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

// JournalClosed reports that no more journal writes follow, so other I/O may use the whole disk.
func (s *Scheduler) JournalClosed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.window = window{}
}

// BeginJournalWrite reports that the journal starts a write. Its writes must not overlap.
func (s *Scheduler) BeginJournalWrite() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.window.beginWrite(s.inFlightLocked())
}

// EndJournalWrite reports that write's size, how long it took to become durable, and how many consecutive requests it needed.
func (s *Scheduler) EndJournalWrite(bytes int, took time.Duration, roundTrips int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	liveBytes := bytes
	for _, r := range s.running {
		if r.class == Repair { // a follower's catch-up is part of the write
			liveBytes -= r.cost
		}
	}
	// Catch-up never runs alone, so the baseline does not include its further round trips.
	if liveBytes < bytes/2 {
		took /= time.Duration(roundTrips)
		s.window.noteCatchUp(took)
	}
	s.window.endWrite(took, max(liveBytes, 0))
	s.dispatchLocked()
}
