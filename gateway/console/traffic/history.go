package traffic

import (
	"math"
	"slices"
	"sort"
)

// These limits keep all histories below 30 MB. docs/reference/limits.md repeats them.
const (
	maxStreams, streamPoints = 256, 512
	maxShards, shardPoints   = 1024, 160
)

// A point has the mean rates between two times.
type point struct {
	fromMs, toMs int64
	rates        rates
}

// absorb extends p by the next point. A rate stays unknown if it is unknown for most of the time.
func (p *point) absorb(next *point) {
	weight := float32(next.toMs-next.fromMs) / float32(next.toMs-p.fromMs)
	for c, rate := range next.rates {
		if !isUnknown(rate) && !isUnknown(p.rates[c]) {
			p.rates[c] += (rate - p.rates[c]) * weight
		} else if weight > 0.5 {
			p.rates[c] = rate
		}
	}
	p.toMs = next.toMs
}

// A history covers all time since its first point with a limited number of points.
type history struct {
	points []point
	rank   float32 // the highest demand, fading with each sample
}

// add appends a point. A full history first shrinks by at least an eighth, so that it need not coarsen for each point.
func (h *history) add(p point, limit int) {
	if len(h.points) == limit {
		h.coarsen(limit * 7 / 8)
	} else if n := len(h.points); n == cap(h.points) { // append would allocate more than limit
		h.points = append(make([]point, 0, min(limit, 2*n+8)), h.points...)
	}
	h.points = append(h.points, p)
}

// coarsen merges neighbours until at most n points remain. Two points merge if their joint length is at most lengthPerAge times
// their age, so recent traffic keeps its detail. Each pass raises that ratio, until enough points have merged.
func (h *history) coarsen(n int) {
	nowMs := h.points[len(h.points)-1].toMs
	for lengthPerAge := 2 / float64(n); len(h.points) > n; lengthPerAge *= 1.3 {
		kept := h.points[:1]
		for i := 1; i < len(h.points); i++ {
			last, next := &kept[len(kept)-1], &h.points[i]
			if float64(next.toMs-last.fromMs) <= lengthPerAge*float64(nowMs-next.toMs) {
				last.absorb(next)
			} else {
				kept = append(kept, *next)
			}
		}
		h.points = kept
	}
}

// after returns a copy of the points that end after a time.
func (h *history) after(ms int64) []point {
	i := sort.Search(len(h.points), func(i int) bool { return h.points[i].toMs > ms })
	return slices.Clone(h.points[i:])
}

const (
	fading     = 0.99 // of a rank, per sample
	viewedRank = 1e6  // above any demand
)

// histories keeps the histories of the busiest streams or shards, and of those that people view.
type histories[K comparable] struct {
	limit, points int
	byKey         map[K]*history
}

// admit starts histories for active keys. If there is no room, the busiest key without a history replaces a history with less
// than half its demand. The margin keeps keys with similar loads from evicting each other's histories.
func (t *histories[K]) admit(active map[K]*rates) {
	var busiest K
	var demand float32
	for key, r := range active {
		switch h := t.byKey[key]; {
		case h != nil:
			h.rank = max(h.rank, r.demand())
		case len(t.byKey) < t.limit:
			t.byKey[key] = &history{rank: r.demand()}
		case r.demand() > demand:
			busiest, demand = key, r.demand()
		}
	}
	if demand > 0 && t.dropCalmest(demand/2) {
		t.byKey[busiest] = &history{rank: demand}
	}
}

// dropCalmest drops the history with the lowest rank, if that rank is below the given one.
func (t *histories[K]) dropCalmest(below float32) (dropped bool) {
	var calmest K
	for key, h := range t.byKey {
		if h.rank < below {
			calmest, below, dropped = key, h.rank, true
		}
	}
	if dropped {
		delete(t.byKey, calmest)
	}
	return dropped
}

// view returns a key's history, and starts it if necessary.
func (t *histories[K]) view(key K) *history {
	if t.byKey[key] == nil {
		if len(t.byKey) == t.limit {
			t.dropCalmest(math.MaxFloat32)
		}
		t.byKey[key] = new(history)
	}
	t.byKey[key].rank = viewedRank
	return t.byKey[key]
}

// record adds a point to each history.
func (t *histories[K]) record(fromMs, toMs int64, active map[K]*rates, unknown map[K]bool) {
	t.admit(active)
	for key, h := range t.byKey {
		p := point{fromMs: fromMs, toMs: toMs}
		if r := active[key]; r != nil {
			p.rates = *r
		}
		if unknown[key] {
			p.rates = p.rates.withGap()
		}
		h.add(p, t.points)
		h.rank *= fading
	}
}
