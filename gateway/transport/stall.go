package transport

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	// With the default BodyGrace, a write counts as stalled after 5 s, and is then checked once per second.
	stallsPerGrace = 4
	checksPerStall = 5
	// PieceSize is how many bytes a client must accept to show that it is reading.
	PieceSize = 64 << 10
)

var errClosedInStall = errors.New("the connection has timed out or was closed")

// A Stall describes a write that has lasted for at least a quarter of BodyGrace.
type Stall struct {
	Paused  bool // the client has made no progress for that long
	Overdue bool // the write has taken longer than BodyGrace and BodyRate allow
}

// A stallWatch aborts a stalled write once check returns a reason. An ordinary write deadline cannot do that, because
// the response is lost as soon as the deadline passes.
type stallWatch struct {
	check     func(Stall) error
	rc        *http.ResponseController
	socket    io.Closer     // nil for a request that did not come through the listener
	threshold time.Duration // after which a write counts as stalled

	mu         sync.Mutex
	timer      *time.Timer
	began      time.Time // zero between writes
	progressed time.Time
	due        time.Time
	reason     error // why the write was aborted
}

func (s *stallWatch) start(now, due time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began, s.progressed, s.due = now, now, due
	if s.timer == nil {
		s.timer = time.AfterFunc(s.threshold, s.poll)
	} else {
		s.timer.Reset(s.threshold)
	}
}

// write writes in pieces, to tell a slow client from a paused one.
func (s *stallWatch) write(w io.Writer, data []byte) error {
	for piece := range slices.Chunk(data, PieceSize) {
		if _, err := w.Write(piece); err != nil {
			return err
		}
		if len(piece) == PieceSize {
			s.mu.Lock()
			s.progressed = time.Now()
			s.mu.Unlock()
		}
	}
	return nil
}

// stop returns why the write was aborted, or nil. No check runs after it has returned.
func (s *stallWatch) stop() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began = time.Time{}
	s.timer.Stop()
	return s.reason
}

// poll runs on the timer while a write lasts. Once check returns a reason, poll aborts the write with a deadline in the past,
// which in HTTP/2 resets only the stream. If the write is still blocked one threshold later, poll closes the socket.
func (s *stallWatch) poll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.began.IsZero() || time.Since(s.began) < s.threshold { // the timer fired for an earlier write
		return
	}
	if s.reason != nil {
		s.socket.Close() // the HTTP/2 connection has not even accepted the reset of the stream
		return
	}
	s.reason = s.check(Stall{Paused: time.Since(s.progressed) >= s.threshold, Overdue: time.Now().After(s.due)})
	if s.reason == nil {
		s.timer.Reset(s.threshold / checksPerStall)
		return
	}
	_ = s.rc.SetWriteDeadline(time.Now().Add(-time.Second))
	if s.socket != nil {
		s.timer.Reset(s.threshold)
	}
}
