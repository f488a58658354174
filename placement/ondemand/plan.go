package ondemand

import (
	"cmp"
	"math"
	"slices"

	"shardstream/stream"
)

// Shard is an open shard of a stream.
type Shard struct {
	Number uint32
	Keys   stream.HashRange
	// Origin is the range of the ancestor from which Tries splits in a row created this
	// shard. HasOrigin is false if there is no such ancestor.
	Origin    stream.HashRange
	HasOrigin bool
}

// Plan is the next reshard of a stream. It has either splits or merges, and no shard
// twice.
type Plan struct {
	Splits []uint32    // shards to split in the middle of their ranges
	Merges [][2]uint32 // adjacent shards to merge, the lower one first
}

// Need holds requirements that do not follow from the measured load.
type Need struct {
	WarmRate int64 // bytes per second that the stream must be ready for; 0 if none
	Room     int   // how many shards may be added
	Even     bool  // gateways spread the records evenly, so only the total demand counts
}

// NextReshard updates the peaks with the current load and returns the next reshard, which is
// empty if none is due. shards are all open shards of the stream.
func (h *History) NextReshard(r Rules, shards []Shard, need Need, nowMs int64) Plan {
	h.forgetExcept(shards)
	if len(shards) == 0 || !h.measured(r, shards, nowMs) {
		return Plan{}
	}
	l := newLook(h, r, shards, nowMs)
	demand := 0.0
	for _, load := range l.loads {
		demand += load.newest()
	}
	packed := 0
	l.even = need.Even
	if !l.even {
		packed = l.packed()
	}
	h.updatePeak(r, demand, packed, nowMs)
	peak := h.peak()
	// A shard can take twice the split rate, so a warm rate needs only the shards for half of it.
	wanted := min(r.MaxShards, max(r.shardsFor(peak.Demand), r.shardsFor(float64(need.WarmRate)/2)))
	room := min(need.Room, r.MaxShards-len(shards))
	surplus := len(shards) - max(MinShards, wanted)
	if !l.even || surplus <= 0 {
		h.surplusSinceMs = 0
	} else if h.surplusSinceMs == 0 {
		h.surplusSinceMs = nowMs
	}
	if splits := l.splits(wanted, room); len(splits) > 0 {
		return Plan{Splits: splits}
	}
	if !l.even {
		surplus = min(surplus, len(shards)-peak.Shards)
	} else if nowMs-h.surplusSinceMs < r.Quiet.Milliseconds() {
		return Plan{}
	}
	return Plan{Merges: l.merges(surplus)}
}

// A look is a snapshot of a stream's shards and their loads, from which NextReshard makes one decision.
type look struct {
	rules  Rules
	even   bool // see Need.Even
	nowMs  int64
	shards []Shard   // sorted by range
	loads  []*load   // loads[i] is the load of shards[i]
	before []float64 // before[i] is the sum of the averages of shards[:i]
}

func newLook(h *History, r Rules, shards []Shard, nowMs int64) *look {
	l := &look{rules: r, nowMs: nowMs, shards: slices.Clone(shards), before: make([]float64, len(shards)+1)}
	slices.SortFunc(l.shards, func(a, b Shard) int { return a.Keys.Start.Compare(b.Keys.Start) })
	for i, s := range l.shards {
		l.loads = append(l.loads, h.shards[s.Number])
		l.before[i+1] = l.before[i] + l.loads[i].average()
	}
	return l
}

// packed returns how many shards would remain if adjacent shards were merged up to half
// the split rate.
func (l *look) packed() int {
	packs, in := 0, 0.0
	for i, load := range l.loads {
		d := load.average()
		in += d
		if i == 0 || in > float64(l.rules.SplitRate)/2 {
			packs, in = packs+1, d
		}
	}
	return packs
}

// splits returns at most room shards to split: the divisible shards above the split rate, and as
// many others as the stream needs to reach the wanted number of shards.
func (l *look) splits(wanted, room int) []uint32 {
	var hot, others []int
	for i, load := range l.loads {
		switch {
		case !l.divisible(i):
		case !l.even && load.n >= sustained && load.average() > float64(l.rules.SplitRate):
			hot = append(hot, i)
		default:
			others = append(others, i)
		}
	}
	for _, some := range [][]int{hot, others} {
		slices.SortFunc(some, func(i, j int) int {
			busier := 0
			if !l.even {
				busier = cmp.Compare(l.loads[j].newest(), l.loads[i].newest())
			}
			return cmp.Or(busier, l.width(j).Compare(l.width(i)), cmp.Compare(i, j))
		})
	}
	missing := min(max(0, wanted-len(l.shards)-len(hot)), len(others))
	chosen := append(hot, others[:missing]...)
	var numbers []uint32
	for _, i := range chosen[:min(len(chosen), max(room, 0))] {
		numbers = append(numbers, l.shards[i].Number)
	}
	return numbers
}

func (l *look) width(i int) stream.HashKey { return l.shards[i].Keys.End.Sub(l.shards[i].Keys.Start) }

// divisible reports whether splitting a shard may spread its demand. A range of at most 2^64 hash keys is never split: it is so
// small a part of all 2^128 keys that it hardly has two partition keys.
func (l *look) divisible(i int) bool {
	return l.width(i).Hi > 0 && (l.even || !l.alone(i))
}

// alone reports whether the last Tries splits have failed to spread a shard's demand: the shard has
// nearly all of the demand in its origin's range. If another shard lies only partly in that range,
// alone assumes that that shard's demand is spread evenly.
func (l *look) alone(i int) bool {
	s := l.shards[i]
	if !s.HasOrigin {
		return false
	}
	compareEnd := func(s Shard, k stream.HashKey) int { return s.Keys.End.Compare(k) }
	from, _ := slices.BinarySearchFunc(l.shards, s.Origin.Start, compareEnd)
	to, ends := slices.BinarySearchFunc(l.shards, s.Origin.End, compareEnd)
	// The shards from and to contain the two ends of the origin's range. Add up the demand in that range: the shards [from, to),
	// minus the part of the first that lies before the range, plus the part of the last that lies inside it.
	all := l.before[to] - l.before[from]
	if o := l.shards[from].Keys; o.Start.Less(s.Origin.Start) {
		all -= l.loads[from].average() * share(stream.HashRange{Start: o.Start, End: s.Origin.Start}, o)
	}
	if o := l.shards[to].Keys; ends {
		all += l.loads[to].average()
	} else {
		all += l.loads[to].average() * share(stream.HashRange{Start: o.Start, End: s.Origin.End}, o)
	}
	return all > 0 && l.loads[i].average() >= aloneShare*all
}

// share returns the width of part divided by the width of whole.
func share(part, whole stream.HashRange) float64 {
	width := func(r stream.HashRange) float64 {
		d := r.End.Sub(r.Start)
		return math.Ldexp(float64(d.Hi), 64) + float64(d.Lo)
	}
	return width(part) / max(width(whole), 1)
}

// merges returns at most n pairs of adjacent shards that have both been quiet for long
// enough, the narrowest pairs first. In an even stream, all shards count as quiet.
func (l *look) merges(n int) [][2]uint32 {
	if n <= 0 {
		return nil
	}
	var pairs []int // i means the pair of shards i and i+1
	for i := range len(l.shards) - 1 {
		if l.even || (l.quiet(i) && l.quiet(i+1)) {
			pairs = append(pairs, i)
		}
	}
	together := func(i int) stream.HashKey { return l.shards[i+1].Keys.End.Sub(l.shards[i].Keys.Start) }
	slices.SortStableFunc(pairs, func(i, j int) int { return together(i).Compare(together(j)) })
	taken := make(map[int]bool)
	var merges [][2]uint32
	for _, i := range pairs {
		if len(merges) < n && !taken[i] && !taken[i+1] {
			taken[i], taken[i+1] = true, true
			merges = append(merges, [2]uint32{l.shards[i].Number, l.shards[i+1].Number})
		}
	}
	return merges
}

func (l *look) quiet(i int) bool {
	since := l.loads[i].quietSinceMs
	return since != 0 && l.nowMs-since >= l.rules.Quiet.Milliseconds()
}
