// Package memo shares expensive results between callers. It starts no goroutines, so nothing runs
// while nobody asks.
package memo

import (
	"cmp"
	"context"
	"sync"
	"time"
)

// Cache holds the latest result for each key. The zero value is ready to use.
//
// A result stays fresh for Factor times the time that its computation took, within MinPause and
// MaxPause. An error stays for MinPause.
type Cache[K comparable, V any] struct {
	Factor             int           // default 150
	MinPause, MaxPause time.Duration // default 1 s and 15 s
	Timeout            time.Duration // of a computation; default 5 s
	MaxKeys            int           // default 64; the least recently used key leaves first

	mu      sync.Mutex
	entries map[K]*entry[V]
}

type entry[V any] struct {
	value             V
	err               error
	at, expires, used time.Time
	running           chan struct{} // nil unless a caller computes; closed when it has finished
}

// Get returns a key's result and its age. If the result is not fresh, one caller computes it and the
// others wait. All callers share the value: it must not depend on a caller's rights, and nobody may
// change it. The context of compute does not end with ctx.
func (c *Cache[K, V]) Get(ctx context.Context, key K, compute func(context.Context) (V, error)) (value V, age time.Duration, err error) {
	c.mu.Lock()
	e := c.entry(key)
	for e.running != nil {
		running := e.running
		c.mu.Unlock()
		select {
		case <-running:
		case <-ctx.Done():
			return value, 0, ctx.Err()
		}
		c.mu.Lock()
	}
	defer c.mu.Unlock()
	if started := time.Now(); !started.Before(e.expires) {
		e.value, e.err = c.runUnlocked(ctx, e, compute)
		e.at = time.Now()
		e.expires = e.at.Add(c.pause(e.at.Sub(started), e.err))
	}
	return e.value, time.Since(e.at), e.err
}

// runUnlocked releases c.mu while compute runs. It wakes the waiting callers even after a panic.
func (c *Cache[K, V]) runUnlocked(ctx context.Context, e *entry[V], compute func(context.Context) (V, error)) (V, error) {
	e.running = make(chan struct{})
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		close(e.running)
		e.running = nil
	}()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cmp.Or(c.Timeout, 5*time.Second))
	defer cancel()
	return compute(ctx)
}

func (c *Cache[K, V]) pause(cost time.Duration, err error) time.Duration {
	least := cmp.Or(c.MinPause, time.Second)
	if err != nil {
		return least
	}
	return max(least, min(cost*time.Duration(cmp.Or(c.Factor, 150)), cmp.Or(c.MaxPause, 15*time.Second)))
}

// entry returns the entry of a key, and adds it if necessary. The caller holds c.mu.
func (c *Cache[K, V]) entry(key K) *entry[V] {
	if c.entries == nil {
		c.entries = make(map[K]*entry[V])
	}
	e := c.entries[key]
	if e == nil {
		if len(c.entries) >= cmp.Or(c.MaxKeys, 64) {
			delete(c.entries, c.leastRecentlyUsed())
		}
		e = new(entry[V])
		c.entries[key] = e
	}
	e.used = time.Now()
	return e
}

func (c *Cache[K, V]) leastRecentlyUsed() (oldest K) {
	var used time.Time
	for key, e := range c.entries {
		if used.IsZero() || e.used.Before(used) {
			oldest, used = key, e.used
		}
	}
	return oldest
}
