package operation

import (
	"hash/maphash"
	"sync"
	"time"

	"shardstream/internal/membudget"
	"shardstream/internal/shardread"
	"shardstream/stream"
)

const (
	// A gateway takes one connection and one subscription for each such part of its memory limit. Each needs less than
	// half of that, for stacks, buffers and small events.
	limitPerConnection   = 128 << 10
	limitPerSubscription = 192 << 10
	// maxFeeds is the size of ReadMemory.Feeds if memory is ample.
	maxFeeds = 1 << 30
)

// ReadMemory has the budgets of a gateway's readers. A reader that needs several takes them in the order of the fields.
type ReadMemory struct {
	Reads        *membudget.Budget // for the records that GetRecords has read
	Receives     *membudget.Budget // does the same for the receives of queues (Q10)
	LargeBatches *membudget.Budget // for batches that exceed a reader's own reservation

	Subscriptions *membudget.Budget // counts subscriptions, and not bytes
	Feeds         *membudget.Budget // for the batches that leaders may send to subscriptions
	// SmallEvents and LargeEvents are for the events that clients are reading. They are separate so that a few slow readers of
	// large events cannot block small events.
	SmallEvents, LargeEvents *membudget.Budget

	Tips *Tips
}

func newReadMemory(cfg Config) ReadMemory {
	return ReadMemory{
		Reads:         membudget.New(max(10<<20, cfg.MaxInFlight/2)),
		Receives:      membudget.New(max(2*stream.MaxBatchSize, cfg.MaxInFlight/4)),
		LargeBatches:  membudget.New(max(shardread.BatchCopies*stream.MaxBatchSize, cfg.MaxInFlight/2)),
		Subscriptions: membudget.New(cfg.MemoryLimit / limitPerSubscription),
		Feeds:         membudget.New(min(maxFeeds, cfg.MemoryLimit/8)),
		SmallEvents:   membudget.New(cfg.MaxEventBytes / 2),
		LargeEvents:   membudget.New(cfg.MaxEventBytes / 2),
		Tips:          &Tips{seed: maphash.MakeSeed()},
	}
}

// LargeBatch returns an empty reservation from the caller's share.
func (c *Call) LargeBatch(atTip bool) *shardread.LargeBatch {
	return &shardread.LargeBatch{From: c.LargeBatches.ForReader(c.Owner, atTip)}
}

// TipLag is about how far behind a reader may be, and still count as a reader at the tip.
const TipLag = 5 * time.Second

// Tips remembers where shards ended a moment ago, so that a read can choose its share before it calls the leader. Shards can
// displace each other, and their readers then count as readers of a backlog.
type Tips struct {
	seed  maphash.Seed
	mu    sync.Mutex
	slots [4096]tip
}

type tip struct {
	shard        stream.ShardID
	older, newer uint64 // high watermarks
	newerMs      int64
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
