// Package memo shares expensive results between callers. It starts no goroutines, so nothing runs
// while nobody asks.
package memo

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	timeout = 5 * time.Second // of a computation
	maxKeys = 32              // the least recently used key leaves first
)

// Cache holds the latest result for each key. The zero value is ready to use.
type Cache[K comparable, V any] struct {
	mu      sync.Mutex
	entries map[K]*entry[V]
}

type entry[V any] struct {
	used time.Time // guarded by Cache.mu

	lock    chan struct{} // capacity 1; guards the fields below, and is held during a computation
	value   V
	expires time.Time
}

// Get returns a key's result. If the result has expired, one caller computes it and the others wait. compute receives the
// previous result, and returns how long the new one stays fresh. Its context does not end with ctx.
//
// All callers share the value: it must not depend on a caller's rights, and nobody may change it. Get fails only if ctx ends.
func (c *Cache[K, V]) Get(ctx context.Context, key K, compute func(ctx context.Context, previous V) (V, time.Duration)) (value V, _ error) {
	e := c.entry(key)
	select {
	case e.lock <- struct{}{}:
		defer func() { <-e.lock }()
	case <-ctx.Done():
		return value, ctx.Err()
	}
	if !time.Now().Before(e.expires) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		defer cancel()
		value, lifetime := compute(ctx, e.value)
		e.value, e.expires = value, time.Now().Add(lifetime)
	}
	return e.value, nil
}

// entry returns the entry of a key, and adds it if necessary.
//
// It may evict an entry whose computation is running. That is harmless: the callers that have the entry still get its result, and
// a later caller computes the key again in a new entry.
func (c *Cache[K, V]) entry(key K) *entry[V] {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = make(map[K]*entry[V])
	}
	if c.entries[key] == nil {
		if len(c.entries) == maxKeys {
			byUse := func(a, b K) int { return c.entries[a].used.Compare(c.entries[b].used) }
			delete(c.entries, slices.MinFunc(slices.Collect(maps.Keys(c.entries)), byUse))
		}
		c.entries[key] = &entry[V]{lock: make(chan struct{}, 1)}
	}
	c.entries[key].used = time.Now()
	return c.entries[key]
}
