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

// NameOnly limits the series with a stream's name to the streams that isNamed accepts. Call it before FollowStreams.
func (m *Metrics) NameOnly(isNamed func(stream string) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isNamed = isNamed
}

// collectOthers exports the series that stand for the streams without their own.
func (m *Metrics) collectOthers(out scrape, streams []*Stream) {
	if !m.hasOthers.Load() {
		return
	}
	m.others.collectCounters(out)
	m.otherConsumers.collect(out, otherLabel, otherLabel)

	var ages, lags []labelledLag
	for _, s := range streams {
		ages = append(ages, labelledLag{s.Age.seconds(), []string{s.name}})
		for name, c := range *s.consumers.Load() {
			lags = append(lags, labelledLag{c.Behind.seconds(), []string{s.name, name}})
		}
	}
	collectHighest(out, descAge, ages, otherLabel)
	collectHighest(out, descBehind, lags, otherLabel, otherLabel)
}

type labelledLag struct {
	seconds float64
	labels  []string
}

// collectHighest exports the highest lags by name, and the maximum of the rest. So an alert on the maximum misses no stream.
func collectHighest(out scrape, d *prometheus.Desc, lags []labelledLag, restLabels ...string) {
	slices.SortFunc(lags, func(a, b labelledLag) int { return cmp.Compare(b.seconds, a.seconds) })
	rest := 0.0
	for i, l := range lags {
		if i == namedLags || l.seconds <= 0 {
			rest = l.seconds
			break
		}
		out.gauge(d, l.seconds, l.labels...)
	}
	out.gauge(d, rest, restLabels...)
}
