package backup

import (
	"math"
	"slices"
)

// unbounded is the end of a span that has all numbers from its start on.
const unbounded = math.MaxUint64

// span is the numbers [Start, End): offsets of a shard, or numbers of packs.
type span struct{ Start, End uint64 }

// Hole is a range of offsets whose records the cluster had lost.
type Hole = span

// spans is a set of numbers. Its spans are sorted and not empty, and do not touch. No method changes its receiver.
type spans []span

func (s spans) with(start, end uint64) spans {
	if start >= end {
		return s
	}
	var before, after spans
	for _, x := range s {
		switch {
		case x.End < start:
			before = append(before, x)
		case x.Start > end:
			after = append(after, x)
		default:
			start, end = min(start, x.Start), max(end, x.End)
		}
	}
	return slices.Concat(before, spans{{start, end}}, after)
}

func (s spans) without(start, end uint64) spans {
	if start >= end {
		return s
	}
	return append(s.within(0, start), s.within(end, unbounded)...)
}

func (s spans) within(start, end uint64) (rest spans) {
	for _, x := range s {
		x = span{max(x.Start, start), min(x.End, end)}
		if x.Start < x.End {
			rest = append(rest, x)
		}
	}
	return rest
}

func (s spans) plus(other spans) spans {
	for _, x := range other {
		s = s.with(x.Start, x.End)
	}
	return s
}

func (s spans) minus(other spans) spans {
	for _, x := range other {
		s = s.without(x.Start, x.End)
	}
	return s
}

// reach returns the first number from n on that the set lacks.
func (s spans) reach(n uint64) uint64 {
	for _, x := range s {
		if x.Start <= n && n < x.End {
			return x.End
		}
	}
	return n
}

func (s spans) has(n uint64) bool { return s.reach(n) > n }

// firstGap returns the first range within [start, end) that the set lacks. If there is none, from is at least to.
func (s spans) firstGap(start, end uint64) (from, to uint64) {
	from = s.reach(start)
	if later := s.within(from, end); len(later) > 0 {
		return from, later[0].Start
	}
	return from, end
}

// end returns the number after the set's last, or 0.
func (s spans) end() uint64 {
	if len(s) == 0 {
		return 0
	}
	return s[len(s)-1].End
}
