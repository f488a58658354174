package shards

import (
	"context"
	"strconv"
	"time"

	"shardstream/broker/replication/replica"
	"shardstream/internal/membudget"
	"shardstream/internal/rpc"
	"shardstream/stream"
)

// readMemoryWait is how long a read without a deadline waits for memory. Its caller then retries.
const readMemoryWait = 3 * time.Second

// A boundedRead reads a shard within the node's budget for responses.
type boundedRead struct {
	from                 stream.Offset
	maxRecords, maxBytes int
	space                *rpc.Space // may be nil
	evenTrimmed          bool       // see isCopierRead
}

// readBounded returns batches, and leaves their size reserved in hold, which the caller must release.
//
// A read from the disk reserves its greatest possible size first, and shrinks the reservation afterwards. A read from memory
// or from the archive reserves afterwards. If the budget has no room then, readBounded drops the batches, waits for that much
// memory, and reads the same records again. So a reader that waits holds no batches.
func (h *Host) readBounded(ctx context.Context, s *hosted, q boundedRead, hold *membudget.Hold) (replica.ReadResult, error) {
	isRecent := q.from >= s.log.RecentStart()
	share := h.readShare(s, isRecent)
	// Only the read shows the size of its batches. Finding recent batches takes no memory, and the archive limits its own reads.
	id, bytes := s.Key().Shard, 0
	isArchived := q.from < s.log.Start() && h.meta.State().Shard(uint64(id.Stream), id.Number).GetArchive() != nil
	if q.maxRecords > 0 && !isRecent && !isArchived {
		bytes = q.maxBytes + stream.MaxBatchSize
	}
	whole := h.whole(s)
	whole.Alloc = q.space.Take
	if q.evenTrimmed {
		whole.Trimmed = q.from
	}
	for began := time.Now(); ; {
		if err := reserve(ctx, hold, share, bytes); err != nil {
			return replica.ReadResult{}, err
		}
		whole.Queued = time.Since(began)
		r, err := h.Archive.Read(ctx, whole, q.from, q.maxRecords, q.maxBytes)
		bytes = storedBytes(r.Batches)
		if err != nil || hold.TrySet(share, int64(bytes)) {
			return r, err
		}
		h.Archive.Retain(id, r.Batches[0].Base())
		q.maxRecords = min(q.maxRecords, int(r.Batches[len(r.Batches)-1].End()-q.from)) // more records can arrive during the wait
	}
}

// readShare returns the memory for a shard's readers. Brokers do not know access keys, so each stream gets shares of the budgets.
func (h *Host) readShare(s *hosted, isRecent bool) membudget.Share {
	budget := h.ReadMemory
	if isRecent {
		budget = h.TipMemory
	}
	return budget.For(strconv.FormatUint(uint64(s.Key().Shard.Stream), 10))
}

var errNoReadMemory = stream.Errorf(stream.Unavailable, "broker.Read", "other reads are using this broker's memory")

func reserve(ctx context.Context, hold *membudget.Hold, share membudget.Share, bytes int) error {
	if hold.TrySet(share, int64(bytes)) {
		return nil
	}
	wait := readMemoryWait
	if deadline, ok := ctx.Deadline(); ok { // a retry would lose its place in the queue, but the cause must still reach the caller
		wait = time.Until(deadline) / 10 * 9
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if hold.Set(ctx, share, int64(bytes)) != nil {
		return errNoReadMemory
	}
	return nil
}

func storedBytes(batches []stream.Batch) (bytes int) {
	for _, b := range batches {
		bytes += len(b)
	}
	return bytes
}
