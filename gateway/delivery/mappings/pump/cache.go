package pump

import (
	"sort"
	"sync"
	"time"

	"shardstream/internal/memplan"
	"shardstream/internal/shardread"
	"shardstream/stream"
)

// This file keeps the stored batches that a shard has read and still needs. It never waits for memory: what
// does not fit is read again (E7).

const (
	// maxCached is the part of the mappings' memory that events can't use.
	maxCached = memplan.MappingCache
	// cacheLife is how long a cycle that does not end keeps its batches.
	cacheLife = time.Minute
)

// cacheBudget shares maxCached equally among the shards that have records to keep. A shard's share is maxCached/(busy+1), which
// leaves room for one more shard. The lock also guards each readCache.
type cacheBudget struct {
	mu          sync.Mutex
	bytes, busy int
}

// readCache has decrypted batches of one shard. Only the shard's goroutine adds any.
type readCache struct {
	budget  *cacheBudget
	batches []stream.Batch // in order, maybe with gaps
	bytes   int
	timer   *time.Timer // nil unless the budget counts the cache as busy
}

// page returns some records from an offset on, if the cache has the first.
func (c *readCache) page(from, records uint64) (p shardread.Page, ok bool) {
	c.budget.mu.Lock()
	rest := after(c.batches, from)
	c.budget.mu.Unlock()
	if len(rest) == 0 || uint64(rest[0].Base()) > from {
		return p, false
	}
	n := 1
	for n < len(rest) && rest[n].Base() == rest[n-1].End() && uint64(rest[n].Base()) < from+records {
		n++
	}
	return shardread.Page{Batches: rest[:n], End: uint64(rest[n-1].End())}, true
}

// after returns the batches that have records at or after an offset.
func after(batches []stream.Batch, offset uint64) []stream.Batch {
	return batches[sort.Search(len(batches), func(i int) bool { return uint64(batches[i].End()) > offset }):]
}

// room returns how many more bytes the cache may take.
func (c *readCache) room() int {
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	return c.roomLocked()
}

func (c *readCache) roomLocked() int {
	return max(0, min(maxCached/(c.budget.busy+1)-c.bytes, maxCached-c.budget.bytes))
}

// keep copies a batch, or as many of its records from an offset on as fit.
func (c *readCache) keep(b stream.Batch, from uint64) {
	c.budget.mu.Lock()
	if c.timer == nil {
		c.budget.busy++
		c.timer = time.AfterFunc(cacheLife, c.clear)
	}
	if n := len(c.batches); n > 0 {
		from = max(from, uint64(c.batches[n-1].End()))
	}
	room := c.roomLocked()
	c.budget.mu.Unlock()
	b = b.Excerpt(stream.Offset(from), room)
	if b == nil {
		return
	}
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	if c.timer != nil && c.budget.bytes+len(b) <= maxCached {
		c.batches = append(c.batches, b)
		c.bytes += len(b)
		c.budget.bytes += len(b)
	}
}

// dropBelow frees the batches that end at or before an offset, and renews the life of the others. No page may be in use.
func (c *readCache) dropBelow(offset uint64) {
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	rest := after(c.batches, offset)
	if len(rest) == 0 {
		c.clearLocked()
		return
	}
	for i, b := range c.batches[:len(c.batches)-len(rest)] {
		c.batches[i] = nil
		c.bytes -= len(b)
		c.budget.bytes -= len(b)
	}
	c.batches = rest
	c.timer.Reset(cacheLife)
}

func (c *readCache) clear() {
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	c.clearLocked()
}

func (c *readCache) clearLocked() {
	if c.timer != nil {
		c.timer.Stop()
		c.budget.busy--
		c.budget.bytes -= c.bytes
		c.batches, c.bytes, c.timer = nil, 0, nil
	}
}
