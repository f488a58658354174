package ondemand

import (
	"slices"
	"time"
)

// Peak is the highest demand of a stream in one part of the window.
type Peak struct {
	FromMs int64   // start of the part, Unix ms
	Demand float64 // bytes per second
	Shards int     // shards that the demand needed; see packed
}

// History holds the measured load of one stream. Its size is bounded by the number of shards and by
// windowParts.
type History struct {
	peaks  []Peak // at most one for each part of the window, the oldest first
	shards map[uint32]*load
	// surplusSinceMs is since when an even stream has had more shards than it needs, or 0.
	surplusSinceMs int64
}

// NewHistory returns a history that begins with the peaks that a previous controller stored.
func NewHistory(peaks []Peak) *History {
	return &History{peaks: slices.Clone(peaks), shards: make(map[uint32]*load)}
}

// Written is how much clients wrote to a shard in a span of time.
type Written struct {
	Bytes, Records uint64
	Over           time.Duration
}

func (w Written) demand() float64 {
	return max(float64(w.Bytes), recordBytes*float64(w.Records)) / w.Over.Seconds()
}

// load is the history of one shard.
type load struct {
	now    Written            // what was written in the current interval
	recent [sustained]float64 // demand in each of the last intervals
	n      int                // number of intervals so far; recent[(n-1)%sustained] is the newest
	atMs   int64              // end of the newest interval, Unix ms

	// quietSinceMs is the start of the current run of quiet intervals, whose demand is at most a
	// quarter of the split rate. It is 0 if the newest interval was not quiet.
	quietSinceMs int64
}

// Measure adds w to the shard's current interval, and closes the interval once it covers r.Interval.
func (h *History) Measure(r Rules, shard uint32, w Written, nowMs int64) {
	l := h.shards[shard]
	if l == nil {
		l = &load{}
		h.shards[shard] = l
	}
	l.now.Bytes += w.Bytes
	l.now.Records += w.Records
	l.now.Over += w.Over
	if l.now.Over < r.Interval {
		return
	}
	demand := l.now.demand()
	l.recent[l.n%sustained], l.atMs = demand, nowMs
	l.n++
	switch {
	case demand > float64(r.SplitRate)/4:
		l.quietSinceMs = 0
	case l.quietSinceMs == 0:
		l.quietSinceMs = nowMs - l.now.Over.Milliseconds()
	}
	l.now = Written{}
}

func (l *load) newest() float64 { return l.recent[(l.n+sustained-1)%sustained] }

// average returns the average demand of the intervals in l.recent.
func (l *load) average() float64 {
	sum := 0.0
	for _, d := range l.recent {
		sum += d
	}
	return sum / float64(min(l.n, sustained))
}

// forgetExcept deletes the loads of all but the given shards.
func (h *History) forgetExcept(shards []Shard) {
	keep := make(map[uint32]*load, len(shards))
	for _, s := range shards {
		if l := h.shards[s.Number]; l != nil {
			keep[s.Number] = l
		}
	}
	h.shards = keep
}

// measured reports whether all of the shards have a recent measurement.
func (h *History) measured(r Rules, shards []Shard, nowMs int64) bool {
	return !slices.ContainsFunc(shards, func(s Shard) bool {
		l := h.shards[s.Number]
		return l == nil || l.n == 0 || nowMs-l.atMs > stale*r.Interval.Milliseconds()
	})
}

// updatePeak updates the peak of the current part, and deletes peaks from before the
// window.
func (h *History) updatePeak(r Rules, demand float64, shards int, nowMs int64) {
	part := r.part().Milliseconds()
	from := nowMs - nowMs%part
	h.peaks = slices.DeleteFunc(h.peaks, func(p Peak) bool { return p.FromMs < r.forgetBefore(nowMs) })
	i, found := slices.BinarySearchFunc(h.peaks, from, func(p Peak, from int64) int { return int(min(1, max(-1, p.FromMs-from))) })
	if !found {
		h.peaks = slices.Insert(h.peaks, i, Peak{FromMs: from})
	}
	p := &h.peaks[i]
	p.Demand, p.Shards = max(p.Demand, demand), max(p.Shards, shards)
}

// forgetBefore returns the start of the oldest part that still counts.
func (r Rules) forgetBefore(nowMs int64) int64 {
	return nowMs - (r.PeakWindow + r.part()).Milliseconds()
}

// peak returns the highest demand and the highest number of shards in the window. They
// may be from different parts.
func (h *History) peak() (p Peak) {
	for _, o := range h.peaks {
		p.Demand, p.Shards = max(p.Demand, o.Demand), max(p.Shards, o.Shards)
	}
	return p
}

// DuePeak returns the newest peak. due reports whether the caller should store that peak for the
// next controller: the peak is not zero, and belongs to a different part or needs more shards than
// the stored peak. The caller can delete peaks that begin before forgetMs.
func (h *History) DuePeak(r Rules, stored Peak, nowMs int64) (p Peak, forgetMs int64, due bool) {
	if len(h.peaks) == 0 {
		return p, 0, false
	}
	p = h.peaks[len(h.peaks)-1]
	needsMore := p.Shards > stored.Shards || r.shardsFor(p.Demand) > r.shardsFor(stored.Demand)
	due = p.Demand > 0 && (p.FromMs != stored.FromMs || needsMore)
	return p, r.forgetBefore(nowMs), due
}
