package readmemory

import (
	"hash/maphash"
	"sync"
	"time"

	"shardstream/stream"
)

// TipLag is about how far behind a reader may be, and still count as a reader at the tip.
const TipLag = 5 * time.Second

// Tips remembers where shards ended a moment ago. A reader is at the tip of its shard if it has caught up, and such readers have
// their own share of memory. With Tips, a read can choose its share before it calls the leader.
//
// Shards with the same slot displace each other, and their readers then count as readers of a backlog.
type Tips struct {
	seed  maphash.Seed
	mu    sync.Mutex
	slots [4096]tip
}

// tip has two samples of a shard's high watermark. Note takes a new sample at most once per TipLag. Has compares an offset with
// the older sample, because even a reader that keeps up is often behind the newer sample.
type tip struct {
	shard        stream.ShardID
	older, newer uint64 // high watermarks
	newerMs      int64  // when newer was sampled
}

func (t *Tips) slot(id stream.ShardID) *tip {
	return &t.slots[maphash.Comparable(t.seed, id)%uint64(len(t.slots))]
}

// Note records a shard's high watermark.
func (t *Tips) Note(id stream.ShardID, highWatermark uint64, nowMs int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.slot(id); s.shard != id {
		*s = tip{id, highWatermark, highWatermark, nowMs}
	} else if nowMs-s.newerMs >= TipLag.Milliseconds() {
		*s = tip{id, s.newer, highWatermark, nowMs}
	}
}

// Has reports whether an offset is at the tip of its shard.
func (t *Tips) Has(id stream.ShardID, o stream.Offset) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.slot(id)
	return s.shard == id && uint64(o) >= s.older
}
