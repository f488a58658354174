// Package memplan computes the sizes of all memory budgets of a server from its memory limit.
//
// The budgets are ceilings for different kinds of load, which rarely peak together, so a gateway's sum exceeds its limit.
// A test bounds that overcommit. docs/reference/limits.md lists the sizes for operators.
//
// Most budgets are a fraction of the limit. A lower bound makes the largest single request or batch fit, and an upper bound stops
// the growth on large machines.
package memplan

import (
	"cmp"

	"shardstream/internal/membudget"
	"shardstream/internal/shardread"
	"shardstream/stream"
)

const (
	// minBudget holds the largest request.
	minBudget = 16 << 20
	// perSubscription is the part of a gateway's limit that allows one subscription. An idle subscription needs about a
	// third of that for stacks and buffers, and small events need no other budget.
	perSubscription = 120 << 10
	// perConnection is a high estimate for a connection's stacks and buffers. Most need less than half of that.
	perConnection = 64 << 10
)

// These budgets of a gateway do not follow its limit. They are used only on a gateway that runs a mapping or a mirror.
const (
	MappingEvents = 192 << 20 // for the events that functions are processing
	MappingCache  = 64 << 20  // for the records that mappings have read ahead
	// MirrorResponse is the largest response of a mirror's source: 10 MiB in base64, and 10,000 keys that consist of escapes.
	// A gateway has two budgets of this size.
	MirrorResponse = 32 << 20
)

// Limits are the inputs of a gateway's plan, in bytes. Zero means no limit.
type Limits struct {
	Own     int64 // the gateway's part of Process
	Process int64 // of the whole process, which may include a broker; default Own
	Bodies  int64 // replaces Gateway.Bodies
}

// Gateway has the sizes of a gateway's budgets, in bytes unless a comment says otherwise.
type Gateway struct {
	Bodies          int64 // of requests and responses
	Headers         int64 // of requests on authenticated connections
	Unauthenticated int64 // the estimated memory of unauthenticated connections

	Reads        int64 // the records that GetRecords has read
	Receives     int64 // the records that receives from queues have read
	LargeBatches int64 // batches that exceed a reader's own reservation
	QueueCache   int64

	Feeds  int64 // the batches that leaders have sent to subscriptions and mappings
	Events int64 // the events that subscribers are reading

	LeaseRequests  int64 // parsed requests to the lease store
	LeaseResponses int64 // its responses, while they become JSON

	Subscriptions int64 // a count
	// Connections is a count. AssuredConnections takes its place while over half of the process's memory is in use.
	Connections, AssuredConnections int
}

// ForGateway returns a gateway's plan.
func ForGateway(l Limits) Gateway {
	limit := cmp.Or(l.Own, membudget.Unlimited)
	process := cmp.Or(l.Process, limit)
	bodies := cmp.Or(l.Bodies, between(minBudget, limit/4, 256<<20))
	return Gateway{
		Bodies:          bodies,
		Headers:         min(process/2, 512<<20),
		Unauthenticated: min(process/2, 256<<20),

		Reads:        max(bodies/2, 10<<20),
		Receives:     max(bodies/4, 2*stream.MaxBatchSize),
		LargeBatches: max(bodies/2, shardread.BatchCopies*stream.MaxBatchSize),
		QueueCache:   between(minBudget, limit/16, 64<<20),

		Feeds:  min(limit/8, 1<<30),
		Events: min(limit/8, 128<<20),

		LeaseRequests:  between(128<<20, limit/4, 256<<20), // the largest request counts as about 100 MiB
		LeaseResponses: between(minBudget, limit/16, 64<<20),

		Subscriptions:      limit / perSubscription,
		Connections:        int(min(process/perConnection, 20_000)),
		AssuredConnections: int(limit / (2 * perConnection)),
	}
}

// MinHeap returns the size to which a gateway's heap may grow between garbage collections. It is no budget, because a
// heap that needs the memory has outgrown it.
func MinHeap(limit int64) int64 { return min(limit/10, 96<<20) }

// MinArchiveCache is the smallest cache with which a broker can read the archive.
const MinArchiveCache = 32 << 20

// Broker has the sizes of a broker's budgets, in bytes.
type Broker struct {
	Reads        int64 // responses to readers, half of it for recent records
	TailCache    int64
	ArchiveCache int64
	Dedup        int64 // the tables that recognise retries of puts
}

// ForBroker returns the plan of a broker with a limit in bytes. Zero means no limit.
func ForBroker(limit int64) Broker {
	limit = cmp.Or(limit, membudget.Unlimited)
	return Broker{
		Reads:        min(limit/8, 512<<20),
		TailCache:    between(minBudget, limit/16, 64<<20),
		ArchiveCache: between(MinArchiveCache, limit/4, 256<<20),
		Dedup:        dedupBytes(limit),
	}
}

// dedupBytes gives a small broker a larger share, because a shortage stores retries twice.
func dedupBytes(limit int64) int64 {
	if limit < 128<<20 { // the smallest sizes of the caches leave no more
		return limit / 8
	}
	return between(min(limit/4, 64<<20), limit/8, 4<<30)
}

func between(least, bytes, most int64) int64 { return min(max(bytes, least), most) }
