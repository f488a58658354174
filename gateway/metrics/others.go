package metrics

import (
	"cmp"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// otherLabel stands for all streams without their own series, and for their consumers. It is no valid name.
	otherLabel = "(other)"
	// namedLags is how many of those streams, and of those consumers, export their lag by name.
	namedLags = 10
)

// others has the streams without their own series. They share their counters, so a deletion lowers no total.
type others struct {
	isNamed func(stream string) bool // nil if all streams have their own series

	// These vectors are not registered. They have what must stay apart: the lags, and the calls for Stream.Totals.
	age, behind *prometheus.GaugeVec
	byStream    streamVectors
}

func (o *others) has(stream string) bool { return o.isNamed != nil && !o.isNamed(stream) }

// NameOnly limits the series with a stream's name to the streams that isNamed accepts. Call it before FollowStreams.
func (m *Metrics) NameOnly(isNamed func(stream string) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.others.isNamed = isNamed
}

// otherAges returns the iterator ages of the streams without their own series.
func (m *Metrics) otherAges() (all []prometheus.Gauge) {
	for _, s := range m.streams.Range {
		if s := s.(*Stream); s.isOther {
			all = append(all, s.Age)
		}
	}
	return all
}

// otherLags returns the lags of those streams' consumers.
func (m *Metrics) otherLags() (all []prometheus.Gauge) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for stream, byName := range m.consumers {
		if m.others.has(stream) {
			for _, c := range byName {
				all = append(all, c.Behind)
			}
		}
	}
	return all
}

// lagCollector exports a vector of lags, and adds those of the other streams: the highest by name, and the maximum of
// the rest. So an alert on the maximum misses no stream.
type lagCollector struct {
	*prometheus.GaugeVec
	others     func() []prometheus.Gauge
	restLabels []string
}

func (c lagCollector) Collect(ch chan<- prometheus.Metric) {
	c.GaugeVec.Collect(ch)
	others := c.others()
	if len(others) == 0 {
		return
	}
	type lag struct {
		gauge   prometheus.Gauge
		seconds float64
	}
	var lags []lag
	for _, g := range others {
		if seconds := read(g).GetGauge().GetValue(); seconds > 0 {
			lags = append(lags, lag{g, seconds})
		}
	}
	slices.SortFunc(lags, func(a, b lag) int { return cmp.Compare(b.seconds, a.seconds) })
	rest := 0.0
	if len(lags) > namedLags {
		lags, rest = lags[:namedLags], lags[namedLags].seconds
	}
	for _, l := range lags {
		ch <- l.gauge
	}
	ch <- prometheus.MustNewConstMetric(others[0].Desc(), prometheus.GaugeValue, rest, c.restLabels...)
}
