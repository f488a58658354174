package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

var descAccessWarnings = prometheus.NewDesc("shardstream_gateway_access_warnings",
	"Present warnings of the resource policies and of the credentials file.", []string{"source"}, nil)

type warningCollector struct {
	count atomic.Pointer[func() map[string]int]
}

// ExportAccessWarnings exports the number of warnings by their source. Each scrape calls count.
func (m *Metrics) ExportAccessWarnings(count func() map[string]int) { m.warnings.count.Store(&count) }

func (c *warningCollector) Describe(out chan<- *prometheus.Desc) { out <- descAccessWarnings }

func (c *warningCollector) Collect(out chan<- prometheus.Metric) {
	if count := c.count.Load(); count != nil {
		for source, n := range (*count)() {
			out <- prometheus.MustNewConstMetric(descAccessWarnings, prometheus.GaugeValue, float64(n), source)
		}
	}
}
