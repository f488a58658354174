package queues

import (
	"container/list"
	"slices"
	"sort"
	"sync"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// maxChunks limits the chunks of one shard of one queue, all of which find may have to search.
	maxChunks = 8
	// maxIdle is the time without a read after which a shard leaves the cache, because its key may never be used again.
	maxIdle = time.Minute

	// These are estimates of the memory in bytes that the cache needs in addition to batches.
	shardCost  = 1 << 10
	recordCost = 128
)

// record is a record of a checked and decrypted batch.
type record struct {
	stream.Record
	offset stream.Offset
	batch  stream.Batch
}

// chunk holds the records of one read, in offset order. It does not change once it is in the cache.
type chunk struct {
	records []record
	cost    int
}

func (c *chunk) append(b stream.Batch) {
	c.records = slices.Grow(c.records, b.Count())
	for o, r := range b.Records() {
		c.records = append(c.records, record{r, o, b})
	}
	c.cost += len(b) + b.Count()*recordCost
}

func (c chunk) find(o stream.Offset) (record, bool) {
	i := sort.Search(len(c.records), func(i int) bool { return c.records[i].offset >= o })
	if i == len(c.records) || c.records[i].offset != o {
		return record{}, false
	}
	return c.records[i], true
}

// cacheKey identifies one shard of one queue. The metacache replaces a shard's metadata with each change.
// So after a recovery or a restore, which can reuse offsets, the shard has another key.
type cacheKey struct {
	ledger uint64
	shard  *pb.Shard
}

// cache keeps the latest reads of each shard. A leader sends whole batches, but a receive takes 10 records by default. Without
// the cache, 50 receives would each read the same batch of 500 records.
type cache struct {
	limit int // for cost, in bytes

	mu     sync.Mutex // protects all below, and the shards' chunks
	shards map[cacheKey]*list.Element
	order  list.List // of *cachedShard, the most recently read first
	cost   int
}

type cachedShard struct {
	key    cacheKey
	readAt time.Time
	chunks []chunk       // the oldest first
	turn   chan struct{} // has an element while a receive reads the shard
}

func newCache(limit int) *cache {
	return &cache{limit: limit, shards: make(map[cacheKey]*list.Element)}
}

func (c *cache) find(key cacheKey, o stream.Offset) (record, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.shards[key]; e != nil {
		for _, chunk := range slices.Backward(e.Value.(*cachedShard).chunks) {
			if r, ok := chunk.find(o); ok {
				return r, true
			}
		}
	}
	return record{}, false
}

// turn returns the semaphore for reads of a shard. An eviction can drop the shard while a receive holds its semaphore, and the
// next receive then gets a new one. That is harmless, because the semaphore only avoids duplicate reads, and guards no data.
func (c *cache) turn(key cacheKey) chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.touchLocked(key)
	c.evictLocked()
	return s.turn
}

func (c *cache) add(key cacheKey, added chunk) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.touchLocked(key)
	s.chunks = append(s.chunks, added)
	c.cost += added.cost
	// If the cache is full, this shard first gives up its own older chunks, whose records have probably been delivered, so that
	// they do not push out the newest chunks of other shards. That leaves it the new chunk and the previous one, where concurrent
	// receives may still have their records. Only evictLocked drops those two.
	for len(s.chunks) > maxChunks || (len(s.chunks) > 2 && c.cost > c.limit) {
		c.dropChunkLocked(s)
	}
	c.evictLocked()
}

func (c *cache) touchLocked(key cacheKey) *cachedShard {
	e := c.shards[key]
	if e == nil {
		e = c.order.PushFront(&cachedShard{key: key, turn: make(chan struct{}, 1)})
		c.shards[key] = e
		c.cost += shardCost
	}
	c.order.MoveToFront(e)
	s := e.Value.(*cachedShard)
	s.readAt = time.Now()
	return s
}

func (c *cache) dropChunkLocked(s *cachedShard) {
	c.cost -= s.chunks[0].cost
	s.chunks = slices.Delete(s.chunks, 0, 1)
}

// evictLocked drops chunks of the least recently read shard, and then the shard itself, until the cache is within its limit and
// has no idle shard.
func (c *cache) evictLocked() {
	for c.order.Len() > 0 {
		s := c.order.Back().Value.(*cachedShard)
		if c.cost <= c.limit && time.Since(s.readAt) < maxIdle {
			return
		}
		if len(s.chunks) > 0 {
			c.dropChunkLocked(s)
			continue
		}
		c.order.Remove(c.order.Back())
		delete(c.shards, s.key)
		c.cost -= shardCost
	}
}
