package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// collectors lists what New registers. Its methods create a collector and add it to the list.
type collectors []prometheus.Collector

func add[C prometheus.Collector](all *collectors, c C) C {
	*all = append(*all, c)
	return c
}

func (all *collectors) counter(name, help string, labels ...string) *prometheus.CounterVec {
	return add(all, prometheus.NewCounterVec(prometheus.CounterOpts{Name: prefix + name, Help: help}, labels))
}

func (all *collectors) gauge(name, help string, labels ...string) *prometheus.GaugeVec {
	return add(all, prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: prefix + name, Help: help}, labels))
}

func (all *collectors) sampled(descs ...*prometheus.Desc) *sampled {
	return add(all, &sampled{descs: descs})
}

// sampled computes its series at each scrape, with the function that was set last.
type sampled struct {
	descs   []*prometheus.Desc
	collect atomic.Pointer[func(chan<- prometheus.Metric)]
}

func (s *sampled) set(collect func(chan<- prometheus.Metric)) { s.collect.Store(&collect) }

func (s *sampled) Describe(out chan<- *prometheus.Desc) {
	for _, d := range s.descs {
		out <- d
	}
}

func (s *sampled) Collect(out chan<- prometheus.Metric) {
	if collect := s.collect.Load(); collect != nil {
		(*collect)(out)
	}
}
