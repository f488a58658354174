package run

import (
	"fmt"
	"sync"
	"time"
)

// Event is an entry in an episode's time line, such as a fault or its end.
type Event struct {
	At         time.Duration // since the episode's start
	What, Whom string
	Led        []string // for a kill or pause: shards that the broker led
}

// Events collects an episode's time line. It is safe for concurrent use.
type Events struct {
	started time.Time
	tell    func(string) // gets each event as it happens; may be nil

	mu   sync.Mutex
	list []Event
}

// Add adds an event that happens now.
func (e *Events) Add(what, whom string, led ...string) {
	at := time.Since(e.started)
	e.mu.Lock()
	e.list = append(e.list, Event{at, what, whom, led})
	e.mu.Unlock()
	if e.tell != nil {
		e.tell(fmt.Sprintf("%7.2fs  %s: %s", at.Seconds(), what, whom))
	}
}

func (e *Events) All() []Event {
	e.mu.Lock()
	defer e.mu.Unlock()
	return append([]Event(nil), e.list...)
}
