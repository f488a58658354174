package brokers

import (
	"sync"
	"time"

	"shardstream/internal/netpath"
)

// A report is late if it takes far longer than the route's usual round trip, even after minLate is subtracted.
const minLate = 30 * time.Millisecond

// A condition is how quickly a route carries the gateway's reports. The values are ordered from best to worst.
type condition int

const (
	prompt condition = iota
	late
	unresponsive
)

// A lateness follows the reports on one route, for the pathfinders of all routes. Its methods may be called concurrently.
type lateness struct {
	mu       sync.Mutex
	distance netpath.Distance
	last     condition // of the last report that has ended
	sentAt   time.Time // zero unless a report is in flight
}

func (l *lateness) begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sentAt = time.Now()
}

// end records the response to a report, and reports whether it was late.
func (l *lateness) end(took time.Duration) (isLate bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.distance.Add(took)
	l.last, l.sentAt = prompt, time.Time{}
	if l.isLateLocked(took) {
		l.last = late
	}
	return l.last == late
}

// fail records that the route can't carry records.
func (l *lateness) fail() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last, l.sentAt = unresponsive, time.Time{}
}

// condition includes the report in flight. All routes report at the same moment, so the first pathfinder that gets a late
// response already sees which other routes are late too.
func (l *lateness) condition() condition {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch waited := time.Since(l.sentAt); {
	case l.sentAt.IsZero():
		return l.last
	case waited > reportEvery:
		return unresponsive
	case l.isLateLocked(waited):
		return max(l.last, late)
	}
	return l.last
}

func (l *lateness) isLateLocked(took time.Duration) bool {
	return netpath.IsFarSlower(took-minLate, 0, l.distance.RoundTrip())
}

// mostAreLate reports whether the routes to most running brokers are late. The gateway's own link or CPU is then the likely
// cause, which no relay avoids.
func (p *Pool) mostAreLate() bool {
	running, delayed := 0, 0
	for _, r := range p.allRoutes() {
		if broker, _, _ := r.state(); !serves(broker) {
			continue
		}
		running++
		if r.lateness.condition() != prompt {
			delayed++
		}
	}
	return delayed > running/2
}
