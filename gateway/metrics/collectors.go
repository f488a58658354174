package metrics

import (
	"math"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// vectors lists the metrics that the Prometheus client keeps. Its methods create a vector and add it to the list.
type vectors []prometheus.Collector

func add[C prometheus.Collector](all *vectors, c C) C {
	*all = append(*all, c)
	return c
}

func (all *vectors) counter(name, help string, labels ...string) *prometheus.CounterVec {
	return add(all, prometheus.NewCounterVec(prometheus.CounterOpts{Name: prefix + name, Help: help}, labels))
}

func (all *vectors) gauge(name, help string, labels ...string) *prometheus.GaugeVec {
	return add(all, prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: prefix + name, Help: help}, labels))
}

// computed lists the metrics that each scrape computes. It is complete after the package's initialization.
var computed []*prometheus.Desc

// desc adds a metric to computed.
func desc(name, help string, labels ...string) *prometheus.Desc {
	d := prometheus.NewDesc(name, help, labels, nil)
	computed = append(computed, d)
	return d
}

// A scrape receives the computed series.
type scrape chan<- prometheus.Metric

func (out scrape) counter(d *prometheus.Desc, n int64, labels ...string) {
	out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), labels...)
}

func (out scrape) gauge(d *prometheus.Desc, value float64, labels ...string) {
	out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
}

// A Count is a whole number that is safe for concurrent use.
type Count struct{ n atomic.Int64 }

func (c *Count) Add(n float64) { c.n.Add(int64(n)) }
func (c *Count) Inc()          { c.n.Add(1) }
func (c *Count) Dec()          { c.n.Add(-1) }

// A Lag is how far behind the latest read has ended. It is safe for concurrent use.
type Lag struct{ bits atomic.Uint64 }

func (l *Lag) Set(seconds float64) { l.bits.Store(math.Float64bits(seconds)) }
func (l *Lag) seconds() float64    { return math.Float64frombits(l.bits.Load()) }
