package dispatch

import (
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file counts the records that a queue loses, and notes what its workers do. No delivery depends on either.

// blockedAfter is how long the gateways must give back a shard's records, while no worker settles one, before the shard
// counts as blocked. It no longer counts as blocked when they have given back nothing for the same time.
const blockedAfter = time.Minute

// countLost counts the unfinished records of a range that is gone. The caller must finish the range in the same entry,
// so that no later leader counts it again.
func (l *Leader) countLost(h *shard, from, to uint64) {
	var records uint64
	h.runs.AscendRange(h.at(from), &run{from: to}, func(r *run) bool {
		if r.phase != finished {
			records += min(r.to, to) - max(r.from, from)
		}
		return true
	})
	if records > 0 {
		l.losses = &pb.QueueLosses{Expired: l.losses.GetExpired() + records, ExpiredMs: l.unixMs}
	}
}

// countTrimmed counts the unfinished records before a shard's start. If the queue starts at the oldest record, the
// first mark only sets its start.
func (l *Leader) countTrimmed(h *shard, start uint64) {
	if h.tracked || !metadata.QueueStartsAtOldest(l.cfg.Queue, h.meta) {
		l.countLost(h, 0, start)
	}
}

// dropExpired counts the unfinished records of an expired shard, and forgets the shard. It finishes all records
// first, because a compaction can leave only a part of the shard's runs in the ledger.
func (l *Leader) dropExpired(meta *pb.Shard) {
	if i, found := l.find(meta.Number); found && l.shards[i].tracked && meta.FinalOffset > 0 {
		l.countLost(l.shards[i], 0, meta.FinalOffset)
		l.write(l.shards[i], run{0, meta.FinalOffset, status{phase: finished}})
	}
	l.drop(meta.Number)
}

// noteSettlement notes a valid settlement of a record that is not a dead letter. A gateway returns a record that it can't deliver
// to a worker. The shard tracks the first and the last return of an unbroken series, which ends with any other settlement or
// after a pause of blockedAfter. An acknowledgement also shows that the workers are not failing.
func (l *Leader) noteSettlement(h *shard, action pb.Settlement_Action) {
	switch {
	case action == pb.Settlement_ACTION_ACKNOWLEDGE:
		l.failingMs, h.returnedMs = 0, 0
	case action != pb.Settlement_ACTION_RETURN:
		h.returnedMs = 0
	case h.returnsAt(l.unixMs):
		h.returnedMs = l.unixMs
	default:
		h.firstReturnedMs, h.returnedMs = l.unixMs, l.unixMs
	}
}

// returnsAt reports whether the shard's series of returns is still unbroken at a time.
func (h *shard) returnsAt(nowMs int64) bool {
	return h.returnedMs > 0 && nowMs-h.returnedMs < blockedAfter.Milliseconds()
}

// Account returns the queue's losses, which are immutable, and the activity of its workers.
func (l *Leader) Account(nowMs int64) (*pb.QueueLosses, *pb.QueueActivity) {
	a := &pb.QueueActivity{NowMs: nowMs, CalledMs: max(l.calledMs, l.cfg.Queue.ActivatedMs), FailingMs: l.failingMs}
	for _, h := range l.shards {
		if h.returnsAt(nowMs) && h.returnedMs-h.firstReturnedMs >= blockedAfter.Milliseconds() {
			a.BlockedShards++
		}
	}
	return l.losses, a
}
