package transport

import (
	"errors"
	"net/http"
	"sync"
	"time"
)

// stallChecksPerGrace gives one check per second with the default BodyGrace.
const stallChecksPerGrace = 20

var errClosedInStall = errors.New("the connection has timed out or was closed")

// A stallWatch aborts an overdue write once check returns a reason. An ordinary write deadline cannot do that, because
// the response is lost as soon as the deadline passes.
type stallWatch struct {
	check    func() error
	rc       *http.ResponseController
	interval time.Duration

	mu     sync.Mutex
	timer  *time.Timer
	due    time.Time // zero between writes
	reason error     // why the write was aborted
}

func (s *stallWatch) start(due time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due = due
	if s.timer == nil {
		s.timer = time.AfterFunc(time.Until(due), s.poll)
	} else {
		s.timer.Reset(time.Until(due))
	}
}

// stop returns why the write was aborted, or nil. No check runs after it has returned.
func (s *stallWatch) stop() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due = time.Time{}
	s.timer.Stop()
	return s.reason
}

func (s *stallWatch) poll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.due.IsZero() || time.Now().Before(s.due) { // the timer fired for an earlier write
		return
	}
	reason := s.check()
	if reason == nil {
		s.timer.Reset(s.interval)
		return
	}
	s.reason = reason
	_ = s.rc.SetWriteDeadline(time.Now().Add(-time.Second))
}
