package lag

import (
	"cmp"

	"shardstream/metadata"
)

const (
	// AtLimitShare is the share of its size limit from which a stream counts as full. A trim leaves at least nine tenths
	// of the limit, and sizes are estimates.
	AtLimitShare = 0.85
	// atPeriodShare is the share of the retention period from which the oldest record counts as due.
	atPeriodShare = 0.9
)

// Reach says how far back a stream's records go, and why.
type Reach struct {
	OldestMs        int64 `json:"oldestMs,omitempty"` // the arrival of the oldest record; 0 if there is none
	OldestEstimated bool  `json:"oldestEstimated,omitempty"`
	// OldestIsCopy means that OldestMs is the time at which a mirror or a restore copied the record, which may be far older.
	OldestIsCopy bool `json:"oldestIsCopy,omitempty"`
	// DeletedBy is ByRetention or BySizeLimit if that limit is deleting records, and otherwise empty.
	DeletedBy Cause `json:"deletedBy,omitempty"`
}

// reachMeter finds the Reach of one stream in the responses to askForSize.
type reachMeter struct {
	Reach
	periodUsed float64 // the largest share of the retention period that a record has used
	hasRemoved bool    // some records are gone
}

// add takes in the response of one shard's leader.
func (r *reachMeter) add(m *metadata.View, p *probe) {
	s, answer := m.Stream(p.shard.StreamId), p.answer
	r.hasRemoved = r.hasRemoved || answer.Start > 0 || s.ExpiredMs > 0
	if len(answer.Readers) == 0 || answer.Start >= answer.HighWatermark {
		return
	}
	first := answer.Readers[0]
	storedMs := first.ArrivalMs // when this cluster stored the record
	originMs := first.OriginMs  // when a copied record arrived at its source, or 0
	isEstimate := first.Estimated
	if answer.Start < first.Offset { // the oldest record is in the archive, of which the metadata has a lower bound
		firstMs := p.shard.Archive.GetFirstMs()
		cutoffMs := metadata.ExpiredBefore(m.Cluster, s.Stream, p.nowMs)
		storedMs = max(firstMs, cutoffMs)
		originMs = 0
		isEstimate = true
		r.hasRemoved = r.hasRemoved || firstMs < cutoffMs // the start moves only by whole chunks
	}
	onlyCopyTime := originMs == 0 && metadata.CopiesReach(p.shard, storedMs)
	r.periodUsed = max(r.periodUsed, metadata.PeriodUsed(m.Cluster, s.Stream, p.nowMs-storedMs, p.nowMs))
	arrivalMs := cmp.Or(originMs, storedMs)
	isOldest := r.OldestMs == 0 || arrivalMs <= r.OldestMs
	if arrivalMs > 0 && isOldest {
		r.OldestMs = arrivalMs
		r.OldestEstimated = isEstimate
		r.OldestIsCopy = onlyCopyTime
	}
}

// result returns the stream's reach. limitBytes is the stream's size, as its size limit counts it.
func (r *reachMeter) result(m *metadata.View, s *metadata.Stream, limitBytes uint64) Reach {
	limit, cause := metadata.SizeLimit(s.Stream), LastRemoval(m, s).cause
	limitHasTrimmed := cause == BySizeLimit || cause == ByTrimOrLimit
	switch {
	case limit > 0 && limitHasTrimmed && float64(limitBytes) >= AtLimitShare*float64(limit):
		r.DeletedBy = BySizeLimit
	case r.hasRemoved && r.periodUsed >= atPeriodShare:
		r.DeletedBy = ByRetention
	}
	return r.Reach
}
