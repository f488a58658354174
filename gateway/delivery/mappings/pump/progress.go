package pump

import (
	"cmp"

	pb "shardstream/proto/shardstream/v1"
)

// This file counts each stored record once: in the same write in which the cursor passes it (E1).

// position is a point in a shard. part counts within an aggregate that the mapping unpacks.
type position struct {
	offset uint64
	part   uint32
}

func (p position) compare(q position) int {
	return cmp.Or(cmp.Compare(p.offset, q.offset), cmp.Compare(p.part, q.part))
}

func (p position) before(q position) bool { return p.compare(q) < 0 }

// outcome is what has become of a record. An aggregate has the highest outcome of its parts. Checkpoints store these numbers.
type outcome uint8

const (
	outcomeWaiting outcome = iota
	outcomeFiltered
	outcomeNotJSON // filtered for that reason
	outcomeHandled
	outcomeExpired
	outcomeDiscarded
)

// tally counts stored records by their outcome.
type tally [outcomeDiscarded + 1]uint64

// progress follows a shard's records from the cursor to the first unfinished one.
type progress struct {
	at     position // of the first unfinished record
	begun  outcome  // of the parts before it in its aggregate
	sums   tally    // from the cursor to at
	replay replay

	// The place of the cursor within an aggregate, and the outcome of the parts before it.
	cursorPart    uint32
	cursorOutcome outcome

	cycle cycle
	next  int // the cycle's first unfinished entry
}

// begin replaces a finished cycle.
func (pr *progress) begin(st cycle, inWindow bool) {
	pr.cycle, pr.next = st, 0
	if st.restExpired {
		pr.begun = max(pr.begun, outcomeExpired)
	}
	pr.advance(inWindow)
}

// advance moves pr.at over the cycle's finished entries, up to the first one that still waits, or to the cycle's end. It adds
// each stored record that it leaves to pr.sums. pr.begun collects the highest outcome of the current record's entries until
// then, so that an aggregate counts once. Within a window, advance also notes each position in the replay.
func (pr *progress) advance(inWindow bool) {
	for st := &pr.cycle; ; pr.next++ {
		if len(st.passed) > 0 && st.passed[0].before == pr.next {
			for f, n := range st.passed[0].tally {
				pr.sums[f] += n
			}
			st.passed = st.passed[1:]
		}
		to, f := st.end, outcomeWaiting
		if pr.next < len(st.entries) {
			to, f = st.entries[pr.next].position, st.outcomes[pr.next]
		}
		if to.offset > pr.at.offset && pr.begun != outcomeWaiting {
			pr.sums[pr.begun]++
			pr.begun = outcomeWaiting
		}
		// If the filters have dropped the first parts of an aggregate, its first entry has a part above 0. Stop at part 0
		// nevertheless. A successor ends a cycle where the replay ends, and it can't do that before an aggregate's first entry.
		if pr.begun == outcomeWaiting {
			to.part = 0
		}
		pr.at = to
		if inWindow {
			pr.replay.note(to, f)
		}
		if f == outcomeWaiting {
			return
		}
		pr.begun = max(pr.begun, f)
	}
}

// loseWindow counts the open window's records as discarded, because their result has reached nobody.
func (pr *progress) loseWindow() {
	pr.sums[outcomeDiscarded] += pr.sums[outcomeHandled]
	pr.sums[outcomeHandled] = 0
	if pr.begun == outcomeHandled {
		pr.begun = outcomeDiscarded
	}
}

// commit moves the cursor to the first unfinished record, and adds the records that it passes to the totals.
func (pr *progress) commit(c *pb.MappingCheckpoint, nowMs int64) {
	c.Cursor = &pb.ChannelCursor{Offset: pr.at.offset, Recoveries: c.Cursor.Recoveries}
	add := func(total *uint64, grewMs *int64, n uint64) {
		if n > 0 {
			*total, *grewMs = *total+n, nowMs
		}
	}
	add(&c.Totals.Filtered, &c.FilteredMs, pr.sums[outcomeFiltered]+pr.sums[outcomeNotJSON])
	add(&c.Totals.Expired, &c.ExpiredMs, pr.sums[outcomeExpired])
	c.Totals.NotJson += pr.sums[outcomeNotJSON]
	c.Totals.Handled += pr.sums[outcomeHandled] // these two have the times of their calls
	c.Totals.Discarded += pr.sums[outcomeDiscarded]
	pr.sums = tally{}
	pr.cursorPart, pr.cursorOutcome = pr.at.part, pr.begun
	pr.replay.forget(pr.at)
}

// finish notes the outcome of some entries of the cycle.
func (s *shard) finish(entries []entry, f outcome) {
	s.change(func(*pb.MappingCheckpoint) {
		for _, e := range entries {
			s.progress.cycle.outcomes[e.index] = f
		}
		s.progress.advance(s.window != nil)
	})
}

// saveProgress is like saveSoon, if more records are finished than the last checkpoint says.
func (s *shard) saveProgress() error {
	moved := false
	s.change(func(*pb.MappingCheckpoint) { moved = s.progress.at != s.saved })
	if !moved {
		return nil
	}
	return s.saveSoon()
}
