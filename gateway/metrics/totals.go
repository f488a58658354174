package metrics

import (
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// Totals has what this gateway has counted for a stream so far.
type Totals struct {
	Puts, PutSeconds float64
	Gets, GetSeconds float64
	FailedRecords    float64 // includes throttled records
}

// Totals reads the stream's series. It creates none.
func (s *Stream) Totals() (t Totals) {
	for op := range s.ops {
		o := s.ops[op].Load()
		if o == nil {
			continue
		}
		calls := read(o.seconds.(prometheus.Metric)).GetSummary()
		if op == GetRecords {
			t.Gets, t.GetSeconds = float64(calls.GetSampleCount()), calls.GetSampleSum()
			continue
		}
		t.Puts += float64(calls.GetSampleCount())
		t.PutSeconds += calls.GetSampleSum()
		t.FailedRecords += read(o.records[outcomeThrottled]).GetCounter().GetValue() + read(o.records[outcomeFailed]).GetCounter().GetValue()
	}
	return t
}

func read(m prometheus.Metric) *dto.Metric {
	value := new(dto.Metric)
	_ = m.Write(value) // counters, gauges and summaries never fail
	return value
}
