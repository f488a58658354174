package pump

import (
	"sort"
	"sync"
	"time"

	"shardstream/internal/shardread"
	"shardstream/stream"
)

// This file keeps the stored batches that a shard has read and still needs. It never waits for memory: what
// does not fit is read again (E7).

const (
	// maxShelved is the part of the mappings' memory that events can't use.
	maxShelved = 64 << 20
	// shelfLife is how long a step that does not end keeps its batches.
	shelfLife = time.Minute
)

// shelves shares maxShelved equally among the shards that have records to keep. Its lock guards each shelf.
type shelves struct {
	mu          sync.Mutex
	bytes, busy int
}

// shelf has decrypted batches of one shard. Only the shard's goroutine adds any.
type shelf struct {
	all     *shelves
	batches []stream.Batch // in order, maybe with gaps
	bytes   int
	busy    bool
	timer   *time.Timer
}

// page returns some records from an offset on, if the shelf has the first, and that has not arrived before oldestMs.
// The page does not know the shard's end, so it announces a further record.
func (s *shelf) page(from, records uint64, oldestMs int64) (p shardread.Page, ok bool) {
	s.all.mu.Lock()
	rest := after(s.batches, from)
	s.all.mu.Unlock()
	if len(rest) == 0 || uint64(rest[0].Base()) > from || rest[0].Arrival() < oldestMs {
		return p, false
	}
	n := 1
	for n < len(rest) && rest[n].Base() == rest[n-1].End() && uint64(rest[n].Base()) < from+records {
		n++
	}
	end := uint64(rest[n-1].End())
	return shardread.Page{Batches: rest[:n], End: end, Tip: shardread.Tip{HighWatermark: end + 1}}, true
}

// after returns the batches that have records at or after an offset.
func after(batches []stream.Batch, offset uint64) []stream.Batch {
	return batches[sort.Search(len(batches), func(i int) bool { return uint64(batches[i].End()) > offset }):]
}

// room returns how many more bytes the shelf may take.
func (s *shelf) room() int {
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	return s.roomLocked()
}

func (s *shelf) roomLocked() int {
	return max(0, min(maxShelved/(s.all.busy+1)-s.bytes, maxShelved-s.all.bytes))
}

// keep copies a batch, or as many of its records from an offset on as fit.
func (s *shelf) keep(b stream.Batch, from uint64) {
	s.all.mu.Lock()
	if !s.busy {
		s.busy = true
		s.all.busy++
		s.timer = time.AfterFunc(shelfLife, s.clear)
	}
	if n := len(s.batches); n > 0 {
		from = max(from, uint64(s.batches[n-1].End()))
	}
	room := s.roomLocked()
	s.all.mu.Unlock()
	if b = b.Excerpt(stream.Offset(from), room); b == nil {
		return
	}
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	if s.busy && s.all.bytes+len(b) <= maxShelved {
		s.batches, s.bytes, s.all.bytes = append(s.batches, b), s.bytes+len(b), s.all.bytes+len(b)
	}
}

// dropBelow frees the batches that end at or before an offset, and renews the life of the others. No page may be in use.
func (s *shelf) dropBelow(offset uint64) {
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	rest := after(s.batches, offset)
	if len(rest) == 0 {
		s.clearLocked()
		return
	}
	for i, b := range s.batches[:len(s.batches)-len(rest)] {
		s.batches[i], s.bytes, s.all.bytes = nil, s.bytes-len(b), s.all.bytes-len(b)
	}
	s.batches = rest
	s.timer.Reset(shelfLife)
}

func (s *shelf) clear() {
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	s.clearLocked()
}

func (s *shelf) clearLocked() {
	if s.busy {
		s.timer.Stop()
		s.all.busy--
		s.all.bytes -= s.bytes
		s.batches, s.bytes, s.busy = nil, 0, false
	}
}
