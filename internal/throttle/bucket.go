// Package throttle implements Kinesis's limits per shard with token buckets. It never
// sleeps and has no clock: callers pass the current time.
//
// In any span of t seconds, Take lets at most Burst + PerSecond·t pass. It rounds
// nothing, so it refuses only what would exceed that. Overdraw can exceed the burst;
// Take then refuses until the bucket has refilled enough.
package throttle

import "time"

// Rate is a sustained rate, and the amount that may pass at once after a pause. Neither may exceed
// 1<<30.
type Rate struct {
	PerSecond int64
	Burst     int64
}

// Bucket is a token bucket. The zero value is full. Callers pass times of a monotonic clock; a time
// that goes backwards counts as the latest time seen.
//
// A counter that restarts each second would be worse: it would let twice the rate pass
// around the start of a second.
type Bucket struct {
	debt int64 // missing tokens, in billionths; decreases by PerSecond each nanosecond
	at   time.Duration
}

const billion = 1_000_000_000

// refill adds what the bucket has gained since the last call.
func (b *Bucket) refill(r Rate, now time.Duration) {
	elapsed := now - b.at
	if elapsed <= 0 {
		return
	}
	b.at = now
	if int64(elapsed) > b.debt/r.PerSecond {
		b.debt = 0
		return
	}
	b.debt -= int64(elapsed) * r.PerSecond
}

// Take takes n tokens if the bucket has that many, and reports whether it did.
func (b *Bucket) Take(r Rate, now time.Duration, n int64) bool {
	b.refill(r, now)
	if b.debt+n*billion > r.Burst*billion {
		return false
	}
	b.debt += n * billion
	return true
}

// Overdraw takes n tokens, even if the bucket has fewer.
func (b *Bucket) Overdraw(r Rate, now time.Duration, n int64) {
	b.refill(r, now)
	b.debt += n * billion
}

// Refund puts n tokens back. The bucket never holds more than its burst.
func (b *Bucket) Refund(n int64) { b.debt = max(0, b.debt-n*billion) }

// Used returns how much is missing from a full bucket, rounded up.
func (b *Bucket) Used(r Rate, now time.Duration) int64 {
	b.refill(r, now)
	return (b.debt + billion - 1) / billion
}

// Delay returns the time until Used is at most n.
func (b *Bucket) Delay(r Rate, now time.Duration, n int64) time.Duration {
	b.refill(r, now)
	over := b.debt - n*billion
	if over <= 0 {
		return 0
	}
	return time.Duration((over + r.PerSecond - 1) / r.PerSecond)
}

func (b *Bucket) Full(r Rate, now time.Duration) bool {
	b.refill(r, now)
	return b.debt == 0
}
