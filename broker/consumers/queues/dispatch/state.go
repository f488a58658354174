package dispatch

import (
	"cmp"
	"math"
	"slices"

	"github.com/google/btree"

	pb "shardstream/proto/shardstream/v1"
)

// phase is what a queue has done with a record. Ledgers store these numbers.
type phase uint8

const (
	fresh    phase = iota // never delivered, or not written yet
	open                  // delivered; visible again from status.until on
	dead                  // a dead letter; visible to receives of dead letters from status.until on
	finished              // acknowledged, expired, or before the queue's start
)

// phaseOf returns the phase of the records that a receive has delivered.
func phaseOf(deadLetters bool) phase {
	if deadLetters {
		return dead
	}
	return open
}

// status is the state of one record. Fresh and finished records have only a phase.
type status struct {
	phase    phase
	restored bool   // the record was a dead letter before
	count    uint32 // deliveries since the last restore
	grant    uint64 // id of the newest delivery; 0 if no receipt is valid
	granted  int64  // the queue's time, ms
	until    int64  // the queue's time, ms
	first    int64  // time of the first delivery, Unix ms
}

// isExhausted reports whether an open record has used up its deliveries. A limit of 0 means none. The record counts as a dead
// letter once its timeout ends, although only the next receive changes its phase.
func (s status) isExhausted(maxReceives uint32) bool {
	return s.phase == open && maxReceives > 0 && s.count >= maxReceives
}

// run is a range [from, to) of offsets whose records have the same status. It is immutable.
type run struct {
	from, to uint64
	status
}

// endless is the end of a shard's last run.
const endless = math.MaxUint64

// shard is a queue's state of one shard.
type shard struct {
	number     uint32
	recoveries uint32 // how many of the shard's recoveries the runs reflect
	// runs covers all offsets, in order. Neighbours differ in their status.
	runs *btree.BTreeG[*run]
	// due has the runs of each unfinished phase, in the order in which they become visible.
	due [finished]*btree.BTreeG[*run]

	// These fields do not come from the ledger.
	meta *pb.Shard // nil until this node's metadata has the shard
	mark *pb.Mark  // nil until the shard's leader has reported

	// No open run whose timeout ended before collectedUntil is exhausted. It is the queue's time, ms.
	collectedUntil int64

	tracked bool // the runs come from the ledger, or have followed a mark
	// These are the times of the first and the last record that gateways have given back in a row, Unix ms.
	firstReturnedMs, returnedMs int64
}

// state is the delivery state of a queue.
type state struct {
	starts map[uint32]*pb.QueueStart
	shards []*shard // by number
	nodes  *btree.FreeListG[*run]

	runs       int   // of all shards
	open, dead int64 // records in these phases
}

func newState(starts map[uint32]*pb.QueueStart) state {
	return state{starts: starts, nodes: btree.NewFreeListG[*run](btree.DefaultFreeListSize)}
}

// find returns the index of the first shard with at least this number, and whether it has this number.
func (s *state) find(number uint32) (int, bool) {
	return slices.BinarySearchFunc(s.shards, number, func(h *shard, n uint32) int { return cmp.Compare(h.number, n) })
}

// shard returns a shard's state. It adds an unknown shard, at the queue's start.
func (s *state) shard(number uint32) *shard {
	i, found := s.find(number)
	if found {
		return s.shards[i]
	}
	const degree = 16
	h := &shard{number: number, recoveries: s.starts[number].GetRecoveries()}
	h.runs = btree.NewWithFreeListG(degree, func(a, b *run) bool { return a.from < b.from }, s.nodes)
	for p := range h.due {
		h.due[p] = btree.NewWithFreeListG(degree, func(a, b *run) bool {
			return a.until < b.until || (a.until == b.until && a.from < b.from)
		}, s.nodes)
	}
	s.shards = slices.Insert(s.shards, i, h)
	s.insert(h, &run{to: endless})
	if start := s.starts[number].GetOffset(); start > 0 {
		s.set(h, run{0, start, status{phase: finished}})
	}
	return h
}

// drop forgets a shard, if the state has it.
func (s *state) drop(number uint32) {
	if i, found := s.find(number); found {
		s.shards[i].runs.Ascend(func(r *run) bool { s.tally(r, -1); return true })
		s.shards = slices.Delete(s.shards, i, i+1)
	}
}

// at returns the run that contains an offset.
func (h *shard) at(offset uint64) (found *run) {
	h.runs.DescendLessOrEqual(&run{from: offset}, func(r *run) bool { found = r; return false })
	return found
}

// set replaces the status of a range, which must not be empty. No other method changes a record.
func (s *state) set(h *shard, next run) {
	from, to := next.from, next.to
	touched := make([]*run, 0, 4) // the runs that overlap the range, and their neighbours
	h.runs.DescendLessOrEqual(&run{from: to}, func(r *run) bool {
		touched = append(touched, r)
		return r.from >= from
	})
	for _, r := range touched {
		switch {
		case r.status == next.status:
			s.remove(h, r)
			next.from, next.to = min(next.from, r.from), max(next.to, r.to)
		case r.from < to && from < r.to:
			s.remove(h, r)
			if r.from < from {
				s.insert(h, &run{r.from, from, r.status})
			}
			if to < r.to {
				s.insert(h, &run{to, r.to, r.status})
			}
		}
	}
	s.insert(h, &next)
}

func (s *state) insert(h *shard, r *run) {
	h.runs.ReplaceOrInsert(r)
	if r.phase != finished {
		h.due[r.phase].ReplaceOrInsert(r)
	}
	s.tally(r, 1)
}

func (s *state) remove(h *shard, r *run) {
	h.runs.Delete(r)
	if r.phase != finished {
		h.due[r.phase].Delete(r)
	}
	s.tally(r, -1)
}

func (s *state) tally(r *run, sign int) {
	s.runs += sign
	switch records := int64(sign) * int64(r.to-r.from); r.phase {
	case open:
		s.open += records
	case dead:
		s.dead += records
	}
}

func encodeRun(h *shard, r run) *pb.LedgerRun {
	e := &pb.LedgerRun{
		Shard: h.number, From: r.from, Length: r.to - r.from, Phase: uint32(r.phase),
		Count: r.count, Grant: r.grant, GrantedMs: r.granted, UntilMs: r.until, FirstReceivedMs: r.first, Restored: r.restored,
	}
	if r.to == endless {
		e.Recoveries = h.recoveries
	}
	return e
}

// decodeRun returns false if no leader of this release writes such a run.
func decodeRun(e *pb.LedgerRun) (run, bool) {
	r := run{e.From, e.From + e.Length, status{phase(e.Phase), e.Restored, e.Count, e.Grant, e.GrantedMs, e.UntilMs, e.FirstReceivedMs}}
	return r, r.from < r.to && e.Phase <= uint32(finished)
}
