package shards

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"shardstream/broker/replication/archive"
	"shardstream/stream"
)

// A recordMemo has facts about a shard's committed records that are expensive to find.
type recordMemo struct {
	recoveries int
	landmarks  landmarks
	pending    archive.PendingChunks
	origins    archive.OriginSample
	copyEnd    atomic.Pointer[stream.Offset] // the result of endOfCopy, once it is known
}

// memoOf returns a shard's memo. It starts a new one after a recovery, which can give offsets to other records.
func (h *Host) memoOf(s *hosted) *recordMemo {
	memo, recoveries := s.memo.Load(), len(h.metadataOf(s).GetRecoveries())
	if memo == nil || memo.recoveries != recoveries {
		memo = &recordMemo{recoveries: recoveries}
		s.memo.Store(memo)
	}
	return memo
}

// maxLandmarks is enough for several searches.
const maxLandmarks = 128

// landmarks has the offsets and source arrival times of the copied records that recent searches by time have read. These
// times never decrease with the offset, so each landmark bounds any later search from one side. A search that has run out of
// time in the archive thus continues where it stopped.
type landmarks struct {
	mu   sync.Mutex
	list []landmark // the newest last
}

type landmark struct {
	offset    stream.Offset
	arrivalMs int64
}

// add remembers the batch's last record before a time, and its first record from that time on. If the whole batch lies on one
// side of the time, that is one record.
func (l *landmarks) add(b stream.Batch, ms int64) {
	if !b.HasOrigins() {
		return
	}
	at := func(i int) landmark {
		o := b.Base() + stream.Offset(min(max(i, 0), b.Count()-1))
		return landmark{o, b.Origin(o).ArrivalMs}
	}
	first := sort.Search(b.Count(), func(i int) bool { return at(i).arrivalMs >= ms })
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range []landmark{at(first - 1), at(first)} {
		if !slices.Contains(l.list, m) {
			l.list = append(l.list[max(0, len(l.list)+1-maxLandmarks):], m)
		}
	}
}

// narrow returns the part of [start, end] in which the first copy from a time on can be.
func (l *landmarks) narrow(ms int64, start, end stream.Offset) (lo, hi stream.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	lo, hi = start, end
	for _, m := range l.list {
		if m.arrivalMs < ms {
			lo = max(lo, m.offset+1)
		} else {
			hi = min(hi, max(start, m.offset))
		}
	}
	return lo, hi
}
