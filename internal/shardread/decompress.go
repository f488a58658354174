package shardread

import (
	"sync"
	"time"

	"shardstream/stream"
)

// A page of records can end inside a compressed batch, which is then unfinished. This file caches such batches in
// decompressed form, so that the next read need not decompress them again.

// These limit the memory of the unfinished batches in bytes, and their age. Many readers never come back.
const (
	maxUnfinished = 64 << 20
	forgetAfter   = 10 * time.Second
)

// unfinished has the unpacked batches whose rest a reader will want next. All readers of the process
// share it, because a header with its checksum and request id identifies the records.
var unfinished = batchCache{batches: make(map[header]stream.Batch)}

type header [stream.BatchHeaderSize]byte

type batchCache struct {
	mu      sync.Mutex
	batches map[header]stream.Batch
	bytes   int
	isTimed bool // a timer will call forget
}

// decompress returns the records of a compressed batch. begins and ends report whether the page has the batch's first and its
// last record. A page that ends the batch removes it from the cache, or decompresses into the response's borrowed memory.
// Otherwise the result goes into the cache, and so needs memory of its own.
func (a Response) decompress(b stream.Batch, begins, ends bool) (stream.Batch, error) {
	if !begins || !ends {
		if plain := unfinished.find(header(b), ends); plain != nil {
			return plain, nil
		}
	}
	if ends {
		return b.Decompress(a.loan.Take(b.DecompressSpace()))
	}
	plain, err := b.Decompress(nil)
	if err == nil {
		unfinished.add(header(b), plain)
	}
	return plain, err
}

func (c *batchCache) find(key header, remove bool) stream.Batch {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.batches[key]
	if remove {
		c.removeLocked(key)
	}
	return b
}

// add evicts at random. Evicting the oldest batch would be the worst choice: readers take turns, so that batch is usually needed
// next.
func (c *batchCache) add(key header, b stream.Batch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeLocked(key)
	for other := range c.batches {
		if c.bytes+len(b) <= maxUnfinished {
			break
		}
		c.removeLocked(other)
	}
	c.batches[key], c.bytes = b, c.bytes+len(b)
	if !c.isTimed {
		c.isTimed = true
		time.AfterFunc(forgetAfter, c.forget)
	}
}

// forget empties the whole cache, including recent batches. A reader that misses its batch only decompresses it again.
func (c *batchCache) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.batches)
	c.bytes, c.isTimed = 0, false
}

func (c *batchCache) removeLocked(key header) {
	c.bytes -= len(c.batches[key])
	delete(c.batches, key)
}
