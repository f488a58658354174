package queues

import (
	"testing"

	"shardstream/stream"
)

func TestCacheKeepsTheNewestChunksWithinItsLimit(t *testing.T) {
	for _, shards := range []int{1, 8, 1000} {
		const limit, size = 32 << 20, 1 << 20
		c := newCache(limit)
		key := func(i int) cacheKey { return cacheKey{ledger: uint64(i % shards)} }
		for i := range 1000 {
			c.add(key(i), chunk{records: []record{{offset: stream.Offset(i)}}, cost: size})
		}
		kept := 0
		for i := range 1000 {
			if _, ok := c.find(key(i), stream.Offset(i)); ok {
				kept++
			} else if i >= 1000-8 {
				t.Errorf("%d shards: chunk %d is missing", shards, i)
			}
		}
		if kept > min(limit/size, shards*maxChunks) || len(c.shards) > kept+1 {
			t.Errorf("%d shards: the cache keeps %d chunks of %d shards", shards, kept, len(c.shards))
		}
	}
}
