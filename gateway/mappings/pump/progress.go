package pump

import (
	"cmp"

	pb "shardstream/proto/shardstream/v1"
)

// This file counts each stored record once: in the same write in which the cursor passes it (E1).

// place is a position in a shard. part counts within an aggregate that the mapping unpacks.
type place struct {
	offset uint64
	part   uint32
}

func (p place) compare(q place) int {
	return cmp.Or(cmp.Compare(p.offset, q.offset), cmp.Compare(p.part, q.part))
}

func (p place) before(q place) bool { return p.compare(q) < 0 }

// fate is what has become of a record. An aggregate has the highest fate of its parts. Checkpoints store these numbers.
type fate uint8

const (
	fateWaiting fate = iota
	fateFiltered
	fateNotJSON // filtered for that reason
	fateHandled
	fateExpired
	fateDiscarded
)

// tally counts stored records by their fate.
type tally [fateDiscarded + 1]uint64

// progress follows a shard's records from the cursor to the first unfinished one.
type progress struct {
	at     place // of the first unfinished record
	begun  fate  // of the parts before it in its aggregate
	sums   tally // from the cursor to at
	replay replay

	// The place of the cursor within an aggregate, and the fate of the parts before it.
	cursorPart uint32
	cursorFate fate

	step step
	next int // the step's first unfinished entry
}

// begin replaces a finished step.
func (pr *progress) begin(st step, inWindow bool) {
	pr.step, pr.next = st, 0
	if st.restExpired {
		pr.begun = max(pr.begun, fateExpired)
	}
	pr.advance(inWindow)
}

// advance passes the records that are finished.
func (pr *progress) advance(inWindow bool) {
	for st := &pr.step; ; pr.next++ {
		if len(st.passed) > 0 && st.passed[0].before == pr.next {
			for f, n := range st.passed[0].tally {
				pr.sums[f] += n
			}
			st.passed = st.passed[1:]
		}
		to, f := st.end, fateWaiting
		if pr.next < len(st.entries) {
			to, f = st.entries[pr.next].place, st.fates[pr.next]
		}
		if to.offset > pr.at.offset && pr.begun != fateWaiting {
			pr.sums[pr.begun]++
			pr.begun = fateWaiting
		}
		// If the filters have dropped the first parts of an aggregate, its first entry has a part above 0. Stop at part 0
		// nevertheless. A successor ends a step where the replay ends, and it can't do that before an aggregate's first entry.
		if pr.begun == fateWaiting {
			to.part = 0
		}
		pr.at = to
		if inWindow {
			pr.replay.note(to, f)
		}
		if f == fateWaiting {
			return
		}
		pr.begun = max(pr.begun, f)
	}
}

// loseWindow counts the open window's records as discarded, because their result has reached nobody.
func (pr *progress) loseWindow() {
	pr.sums[fateDiscarded] += pr.sums[fateHandled]
	pr.sums[fateHandled] = 0
	if pr.begun == fateHandled {
		pr.begun = fateDiscarded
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
	add(&c.Totals.Filtered, &c.FilteredMs, pr.sums[fateFiltered]+pr.sums[fateNotJSON])
	add(&c.Totals.Expired, &c.ExpiredMs, pr.sums[fateExpired])
	c.Totals.NotJson += pr.sums[fateNotJSON]
	c.Totals.Handled += pr.sums[fateHandled] // these two have the times of their calls
	c.Totals.Discarded += pr.sums[fateDiscarded]
	pr.sums = tally{}
	pr.cursorPart, pr.cursorFate = pr.at.part, pr.begun
	pr.replay.forget(pr.at)
}

// finish notes the fate of some entries of the step.
func (s *shard) finish(entries []entry, f fate) {
	s.change(func(*pb.MappingCheckpoint) {
		for _, e := range entries {
			s.progress.step.fates[e.index] = f
		}
		s.progress.advance(s.window != nil)
	})
}

// saveProgress saves the checkpoint if more records are finished than the stored one says.
func (s *shard) saveProgress() error {
	moved := false
	s.change(func(*pb.MappingCheckpoint) { moved = s.progress.at != s.saved })
	if !moved {
		return nil
	}
	return s.save()
}
