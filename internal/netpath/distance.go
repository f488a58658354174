package netpath

import (
	"cmp"
	"time"
)

// distanceMemory is the length of a period. A Distance keeps the shortest round trip of the current and the previous period, so
// after a change to a longer route, the result follows within two periods.
const distanceMemory = 5 * time.Minute

// Distance tracks the round-trip time of a path without its queues, as the shortest recent round trip. The zero value is
// ready for use. It is not safe for concurrent use.
type Distance struct {
	current, previous time.Duration // 0 if the period has no round trip
	since             time.Time
}

// Add counts a round trip that has ended now.
func (d *Distance) Add(took time.Duration) {
	took = max(took, 1)
	if time.Since(d.since) >= distanceMemory {
		*d = Distance{current: took, previous: d.current, since: time.Now()}
	}
	d.current = min(d.current, took)
}

// RoundTrip returns the time, or 0 before the first Add.
func (d *Distance) RoundTrip() time.Duration { return min(d.current, cmp.Or(d.previous, d.current)) }
