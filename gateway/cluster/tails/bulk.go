package tails

import (
	"slices"
	"sync"

	"shardstream/stream"
)

// bulkLinks is the most links of bulkLane to one broker. Each of them can hold one message that is not charged to the
// memory budget yet, and gets as much of a full connection as liveLane.
const bulkLinks = 8

// bulkSlots spreads Kinesis streams over the links of bulkLane. On a shared link, a quiet stream would wait for several
// messages of a busy stream, which take seconds if the records are large and the connection is full.
type bulkSlots struct {
	mu       sync.Mutex
	cursors  [bulkLinks]int // by slot
	byStream map[stream.StreamID]*slotUse
}

type slotUse struct{ slot, cursors int }

func newBulkSlots() *bulkSlots {
	return &bulkSlots{byStream: make(map[stream.StreamID]*slotUse)}
}

// acquire returns the slot for a new cursor, which must call release once when it closes. All cursors of a stream get the
// same slot, so that they can share events, and so that a stream with many shards fills only one link.
func (s *bulkSlots) acquire(id stream.StreamID) (slot int, release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	use := s.byStream[id]
	if use == nil {
		fewest := slices.Min(s.cursors[:])
		use = &slotUse{slot: slices.Index(s.cursors[:], fewest)}
		s.byStream[id] = use
	}
	use.cursors++
	s.cursors[use.slot]++
	return use.slot, func() { s.release(id) }
}

func (s *bulkSlots) release(id stream.StreamID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	use := s.byStream[id]
	use.cursors--
	s.cursors[use.slot]--
	if use.cursors == 0 {
		delete(s.byStream, id)
	}
}
