package quota

import (
	"sync"
	"sync/atomic"
	"time"

	"shardstream/internal/throttle"
)

// Meters holds a Meter for each tenant. It finds them by name, so a reload of the credentials file
// keeps their state. The zero value is empty.
type Meters struct{ byName sync.Map }

// Of returns a tenant's meter, and creates it if necessary.
func (ms *Meters) Of(tenant string) *Meter {
	m, ok := ms.byName.Load(tenant)
	if !ok {
		m, _ = ms.byName.LoadOrStore(tenant, new(Meter))
	}
	return m.(*Meter)
}

// Keep deletes the meters of tenants that are not in ts.
func (ms *Meters) Keep(ts *Tenants) {
	for name := range ms.byName.Range {
		if ts.ByName[name.(string)] == nil {
			ms.byName.Delete(name)
		}
	}
}

// Meter counts what one tenant uses.
type Meter struct {
	// Used is the total so far for a rate, and the latest measurement for the other kinds.
	Used    [Kinds]atomic.Int64
	Refused [Kinds]atomic.Int64 // requests
	Rates   [Kinds]Limiter
	// Cleanups limits the requests that free space. They do not share Rates[Requests], so that a
	// tenant's other clients cannot keep them from passing.
	Cleanups Limiter
	// DryRuns limits the dry runs that do not count towards Rates[Requests].
	DryRuns Limiter
	// Leases limits lease calls, so that busy producers cannot make a worker lose its leases.
	Leases Limiter
	// Polls limits what the console reads, so that an open page cannot throttle the tenant's clients.
	Polls [Kinds]Limiter
}

// Limiter is a token bucket with a burst of one second. It is safe for concurrent use.
type Limiter struct {
	mu     sync.Mutex
	rate   throttle.Rate
	bucket throttle.Bucket
}

// Take takes n tokens and returns 0. If the bucket is empty, it takes nothing and returns the time
// until the bucket has a token again. A rate of 0 means no limit.
//
// One token is enough to take any amount, and later calls wait for the debt. So a request that is
// larger than the burst passes, and small requests cannot starve it.
func (l *Limiter) Take(perSecond int64, now time.Duration, n int64) time.Duration {
	if perSecond == 0 {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rate.PerSecond != perSecond { // the debt of a high rate could take days at a low rate
		l.rate, l.bucket = throttle.Rate{PerSecond: perSecond, Burst: perSecond}, throttle.Bucket{}
	}
	// The bucket has a token when at most Burst-1 tokens are in use.
	wait := l.bucket.Delay(l.rate, now, l.rate.Burst-1)
	if wait == 0 {
		l.bucket.Overdraw(l.rate, now, n)
	}
	return wait
}

// Refund puts back n tokens that Take took.
func (l *Limiter) Refund(n int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bucket.Refund(n)
}
