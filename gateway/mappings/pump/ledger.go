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

// ledger follows a shard's records from the cursor to the first unfinished one.
type ledger struct {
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
func (l *ledger) begin(st step, inWindow bool) {
	if l.step, l.next = st, 0; st.restExpired {
		l.begun = max(l.begun, fateExpired)
	}
	l.advance(inWindow)
}

// advance passes the records that are finished.
func (l *ledger) advance(inWindow bool) {
	for st := &l.step; ; l.next++ {
		if len(st.passed) > 0 && st.passed[0].before == l.next {
			for f, n := range st.passed[0].tally {
				l.sums[f] += n
			}
			st.passed = st.passed[1:]
		}
		to, f := st.end, fateWaiting
		if l.next < len(st.entries) {
			to, f = st.entries[l.next].place, st.fates[l.next]
		}
		if to.offset > l.at.offset && l.begun != fateWaiting {
			l.sums[l.begun]++
			l.begun = fateWaiting
		}
		if l.begun == fateWaiting { // no step can end before an aggregate's first entry, so no replay may
			to.part = 0
		}
		if l.at = to; inWindow {
			l.replay.note(to, f)
		}
		if f == fateWaiting {
			return
		}
		l.begun = max(l.begun, f)
	}
}

// loseWindow counts the open window's records as discarded, because their result has reached nobody.
func (l *ledger) loseWindow() {
	l.sums[fateDiscarded] += l.sums[fateHandled]
	if l.sums[fateHandled] = 0; l.begun == fateHandled {
		l.begun = fateDiscarded
	}
}

// commit moves the cursor to the first unfinished record, and adds the records that it passes to the totals.
func (l *ledger) commit(c *pb.MappingCheckpoint, nowMs int64) {
	c.Cursor = &pb.ChannelCursor{Offset: l.at.offset, Recoveries: c.Cursor.Recoveries}
	add := func(total *uint64, grewMs *int64, n uint64) {
		if n > 0 {
			*total, *grewMs = *total+n, nowMs
		}
	}
	add(&c.Totals.Filtered, &c.FilteredMs, l.sums[fateFiltered]+l.sums[fateNotJSON])
	add(&c.Totals.Expired, &c.ExpiredMs, l.sums[fateExpired])
	c.Totals.NotJson += l.sums[fateNotJSON]
	c.Totals.Handled += l.sums[fateHandled] // these two have the times of their calls
	c.Totals.Discarded += l.sums[fateDiscarded]
	l.sums, l.cursorPart, l.cursorFate = tally{}, l.at.part, l.begun
	l.replay.forget(l.at)
}

// finish notes the fate of some entries of the step.
func (s *shard) finish(entries []entry, f fate) {
	s.change(func(*pb.MappingCheckpoint) {
		for _, e := range entries {
			s.ledger.step.fates[e.index] = f
		}
		s.ledger.advance(s.window != nil)
	})
}

// saveProgress saves the checkpoint if more records are finished than the stored one says.
func (s *shard) saveProgress() error {
	moved := false
	if s.change(func(*pb.MappingCheckpoint) { moved = s.ledger.at != s.saved }); !moved {
		return nil
	}
	return s.save()
}
