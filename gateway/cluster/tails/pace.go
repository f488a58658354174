package tails

import "time"

// Many consumers have a fixed cost per event, such as a checkpoint. Their buffers can hold hundreds of small events, which
// nobody can merge any more. So a busy reader asks for only one event per interval, and its events grow instead.

// burstEvents is the number of events in quick succession that a reader gets without a pause.
const burstEvents = 5

// A pace decides whether one reader is busy. It is a leaky bucket whose level is the time until emptyAt. Each event adds cost,
// and the reader is busy while the level is above burstEvents events. The bucket holds only two events more than that, so a
// reader that slows down soon stops being busy.
type pace struct {
	interval time.Duration // 0 turns pacing off; it must be well below the time after which a leader counts as silent
	emptyAt  time.Time
}

// cost returns the time that one event takes to leak out. It exceeds the interval, so that a paced reader stays paced, and
// keeps sharing its messages with other readers.
func (p *pace) cost() time.Duration { return p.interval * 3 / 2 }

// count notes an event that has records, and room for more.
func (p *pace) count() {
	now := time.Now()
	level := max(p.emptyAt.Sub(now), 0) + p.cost()
	p.emptyAt = now.Add(min(level, (burstEvents+2)*p.cost()))
}

// isBusy reports whether the reader's next credit should wait for the end of its link's interval.
func (p *pace) isBusy() bool { return time.Until(p.emptyAt) > burstEvents*p.cost() }
