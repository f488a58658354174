package queues

import (
	"testing"
	"testing/synctest"
	"time"

	"shardstream/stream"
	_ "shardstream/test/harness/bubble"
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

func TestCacheDropsShardsThatNobodyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCache(64 << 20)
		for ledger := range uint64(100) {
			time.Sleep(maxIdle / 2)
			c.add(cacheKey{ledger: ledger}, chunk{records: []record{{}}, cost: 1})
		}
		if _, ok := c.find(cacheKey{ledger: 98}, 0); !ok || len(c.shards) != 2 || c.cost != 2*(shardCost+1) {
			t.Errorf("the cache has %d shards and %d bytes, want the last two shards", len(c.shards), c.cost)
		}
	})
}
