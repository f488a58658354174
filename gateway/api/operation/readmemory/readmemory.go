// Package readmemory divides the memory that a gateway's readers may hold.
package readmemory

import (
	"hash/maphash"

	"shardstream/internal/membudget"
	"shardstream/internal/memplan"
)

// Budgets has the budgets of a gateway's readers. A reader that needs several takes them in the order of the fields.
type Budgets struct {
	Reads        *membudget.Budget // for the records that GetRecords has read
	Receives     *membudget.Budget // for the records that the receives of queues have read
	LargeBatches *membudget.Budget // for batches that exceed a reader's own reservation

	Subscriptions *membudget.Budget // counts subscriptions, and not bytes
	Feeds         *membudget.Budget // for the batches that leaders have sent to subscriptions and mappings
	// SmallEvents and LargeEvents are for the events that clients are reading. They are separate so that a few slow readers of
	// large events cannot block small events.
	SmallEvents, LargeEvents *membudget.Budget

	Tips *Tips
}

func New(plan memplan.Gateway) Budgets {
	return Budgets{
		Reads:         membudget.New(plan.Reads),
		Receives:      membudget.New(plan.Receives),
		LargeBatches:  membudget.New(plan.LargeBatches),
		Subscriptions: membudget.New(plan.Subscriptions),
		Feeds:         membudget.New(plan.Feeds),
		SmallEvents:   membudget.New(plan.Events / 2),
		LargeEvents:   membudget.New(plan.Events / 2),
		Tips:          &Tips{seed: maphash.MakeSeed()},
	}
}
