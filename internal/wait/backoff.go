package wait

import "time"

// Backoff describes pauses that double from First up to Max. It has no state and adds no jitter: the caller keeps
// either its previous pause or its count of failures.
type Backoff struct {
	First, Max time.Duration
}

// Next returns the pause that follows the previous one. If previous is 0, it returns the first pause.
func (b Backoff) Next(previous time.Duration) time.Duration {
	if previous > b.Max/2 { // also prevents an overflow
		return b.Max
	}
	return min(max(2*previous, b.First), b.Max)
}

// Pause returns the pause that follows n earlier ones. n must not be negative.
func (b Backoff) Pause(n int) time.Duration {
	if b.First > b.Max>>n { // also prevents an overflow
		return b.Max
	}
	return b.First << n
}
