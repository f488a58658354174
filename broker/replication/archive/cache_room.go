package archive

import (
	"context"
	"time"

	"shardstream/internal/wait"
)

// This file decides which entries leave the cache when memory or disk space is short.

const (
	// abandonedAfter is the idle time after which an unfinished chunk gives way to other chunks.
	abandonedAfter = time.Minute
	// spaceCheckEvery is how often the cache looks whether records need the space of its files.
	spaceCheckEvery = 200 * time.Millisecond
)

func isAbandoned(e *entry) bool { return e.finished || time.Since(e.usedAt) >= abandonedAfter }

// forResponsesLocked returns how much of its memory the cache leaves unused. A reader of a chunk on the disk needs memory for
// its response, which the cache does not count. The estimate is one byte for every eight bytes of files, but no more than the
// unfinished files have. So a replay of more shards shrinks the cache instead of growing the process.
func (c *cache) forResponsesLocked() int64 {
	const fileBytesPerByte = 8
	return min(c.disk.Bytes()/fileBytesPerByte, c.neededOnDisk, c.share(residentShare))
}

// admitsLocked reports whether a load of a size may start. A listing, whose expected size is 0, always may, and so does a
// chunk that fits beside the entries that readers need. Any other load can evict such entries. It starts only while the
// running loads take less than loadShare, and only if the pinned entries, which can't be evicted, leave room for it.
func (c *cache) admitsLocked(size int64) bool {
	if size == 0 || c.needed+size <= c.share(residentShare+loadShare)-c.forResponsesLocked() {
		return true
	}
	if c.loading >= c.share(loadShare) {
		return false
	}
	var pinned int64
	for _, e := range c.entries {
		if e.pinned() {
			pinned += e.size
		}
	}
	return pinned+size <= c.share(8-loadShare)
}

// evictLocked removes a loaded entry for lack of room.
func (c *cache) evictLocked(e *entry) {
	if !e.isPage() && !e.finished && e.err == nil {
		c.repeats.noteEviction(e.key)
	}
	c.removeLocked(e)
}

// freeMemoryLocked evicts entries until the cache is within its limit. Only finished chunks make room for responses.
func (c *cache) freeMemoryLocked() {
	for c.size > c.limit-c.forResponsesLocked() {
		victim := c.victimLocked()
		if victim == nil {
			return
		}
		onlyForResponses := c.size <= c.limit
		if onlyForResponses && (!victim.finished || victim.isOnDisk()) {
			return
		}
		c.evictLocked(victim)
	}
}

// victimLocked returns the entry whose memory is least useful, or nil. It never chooses an unfinished entry that is pinned.
// It prefers, in this order:
//   - The least recently used chunk in memory that is finished or abandoned.
//   - The most recently loaded chunk in memory. A client that reads its shards in turn needs the least recently used chunk
//     next, so evicting that one would make every read miss.
//   - The least recently used listing or chunk on the disk. These free little memory.
func (c *cache) victimLocked() *entry {
	var newest, small *entry
	for at := c.order.Front(); at != nil; at = at.Next() {
		switch e := at.Value.(*entry); {
		case e.pinned() && !e.finished:
		case e.isPage() || e.isOnDisk():
			if small == nil {
				small = e
			}
		case isAbandoned(e):
			return e
		case newest == nil || e.ended.After(newest.ended):
			newest = e
		}
	}
	if newest == nil {
		return small
	}
	return newest
}

// freeDisk evicts the files that may go, least recently used first, until the disk has room for some bytes.
func (c *cache) freeDisk(bytes int64, mayGo func(*entry) bool) {
	missing := bytes - c.disk.Room()
	c.mu.Lock()
	defer c.unlock()
	for at := c.order.Front(); at != nil && missing > 0; {
		e := at.Value.(*entry)
		at = at.Next()
		if e.isOnDisk() && mayGo(e) {
			missing -= e.file.Size()
			c.evictLocked(e)
		}
	}
}

// giveWay deletes files as the disk fills, until ctx ends. The record log counts their space as free.
func (c *cache) giveWay(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.spilled:
		}
		for c.disk.Bytes() > 0 && wait.For(ctx, spaceCheckEvery) == nil {
			c.freeDisk(0, isAbandoned)
			c.freeDisk(0, func(*entry) bool { return true })
		}
	}
}
