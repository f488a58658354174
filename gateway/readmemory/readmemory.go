// Package readmemory divides the memory that a gateway's readers may hold.
package readmemory

import (
	"hash/maphash"

	"shardstream/gateway/config"
	"shardstream/internal/membudget"
	"shardstream/internal/shardread"
	"shardstream/stream"
)

const (
	// A gateway takes one subscription for each such part of its memory limit. Each needs less than half of that, for
	// stacks, buffers and small events.
	limitPerSubscription = 192 << 10
	// maxFeeds is the size of Budgets.Feeds if memory is ample.
	maxFeeds = 1 << 30
)

// Budgets has the budgets of a gateway's readers. A reader that needs several takes them in the order of the fields.
type Budgets struct {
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

// New returns the budgets for a configuration that has its defaults.
func New(cfg config.Config) Budgets {
	return Budgets{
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

// LargeBatch returns an empty reservation from the share of an access key or a role.
func (b Budgets) LargeBatch(owner string, atTip bool) *shardread.LargeBatch {
	return &shardread.LargeBatch{From: b.LargeBatches.ForReader(owner, atTip)}
}
