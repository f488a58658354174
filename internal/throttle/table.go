package throttle

import (
	"maps"
	"sync"
	"time"
)

// Idler is implemented by states that a Table deletes when they are idle.
type Idler[V any] interface {
	*V
	Idle(now time.Duration) bool
}

// minSweep is the smallest number of calls of At between two sweeps.
const minSweep = 1024

// Table maps keys to states. It deletes idle states from time to time, to free the memory of keys
// that are no longer used. It is not safe for concurrent use.
type Table[K comparable, V any, P Idler[V]] struct {
	states map[K]P
	calls  int // calls of At since the last sweep
}

// At returns the state of a key, and creates it if necessary. The state is valid until
// the next call.
func (t *Table[K, V, P]) At(key K, now time.Duration) P {
	// A sweep visits all states, so the calls between two sweeps grow with their number. The threshold is half that number,
	// because each call can add a state, and the calls would then never catch up with the whole number.
	t.calls++
	if t.calls > max(minSweep, len(t.states)/2) {
		t.calls = 0
		maps.DeleteFunc(t.states, func(_ K, s P) bool { return s.Idle(now) })
	}
	s := t.states[key]
	if s == nil {
		if t.states == nil {
			t.states = make(map[K]P)
		}
		s = P(new(V))
		t.states[key] = s
	}
	return s
}

// Buckets has a token bucket for each key. It is safe for concurrent use, and its zero value is ready.
type Buckets[K comparable] struct {
	mu    sync.Mutex
	table Table[K, ratedBucket, *ratedBucket]
}

type ratedBucket struct {
	Bucket
	rate Rate
}

func (b *ratedBucket) Idle(now time.Duration) bool { return b.Full(b.rate, now) }

// Take takes one token from a key's bucket, and reports whether the bucket had it.
func (all *Buckets[K]) Take(key K, r Rate, now time.Duration) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	b := all.table.At(key, now)
	b.rate = r
	return b.Take(r, now, 1)
}
