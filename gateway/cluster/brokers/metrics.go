package brokers

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics returns the metrics of the pool's connections.
func (p *Pool) Metrics() []prometheus.Collector {
	badPaths := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "shardstream_gateway_bad_paths", Help: "Running brokers that this gateway reaches only through a relay, or not at all.",
	}, func() float64 { return float64(len(p.Detours())) })

	crossZone := func(direction string, bytes *atomic.Int64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name:        "shardstream_gateway_cross_zone_bytes_total",
			Help:        "Bytes that this gateway has exchanged with brokers in other zones, by direction. It stays 0 without --zone.",
			ConstLabels: prometheus.Labels{"direction": direction},
		}, func() float64 { return float64(bytes.Load()) })
	}
	return []prometheus.Collector{badPaths, crossZone("sent", &p.crossZone.sent), crossZone("received", &p.crossZone.received)}
}
