package metrics

import (
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/internal/usage"
	pb "shardstream/proto/shardstream/v1"
)

var (
	usageLabels = []string{"tenant", "stream"}

	descUsageWritten = opts("usage_written_bytes_total", "Bytes of data and partition keys that a tenant has written through this gateway.")
	descUsageRead    = opts("usage_read_bytes_total", "Bytes of data and partition keys that a tenant has read through this gateway.")
	descUsageStored  = prometheus.NewDesc("shardstream_gateway_usage_stored_bytes",
		"Bytes that one copy of a stream's records takes. Every gateway reports the same.", usageLabels, nil)
)

// CountUsage adds bytes to the counters of their tenants and streams.
func (m *Metrics) CountUsage(rows []*pb.UsageRow) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range rows {
		s, label := m.OfStream(r.Stream), r.Stream
		if s == deleted || s.isOther {
			label = otherLabel
		} else if !slices.Contains(s.tenants, r.Tenant) {
			s.tenants = append(s.tenants, r.Tenant)
		}
		m.usageWritten.WithLabelValues(r.Tenant, label).Add(float64(r.WrittenBytes))
		m.usageRead.WithLabelValues(r.Tenant, label).Add(float64(r.ReadBytes))
	}
}

func (m *Metrics) dropUsage(s *Stream) {
	for _, tenant := range s.tenants {
		m.usageWritten.DeleteLabelValues(tenant, s.name)
		m.usageRead.DeleteLabelValues(tenant, s.name)
	}
}

// ExportStored sets the function with which each scrape measures the stored bytes.
func (m *Metrics) ExportStored(measure func() map[usage.Key]uint64) { m.stored.measure.Store(&measure) }

type storedCollector struct {
	metrics *Metrics
	measure atomic.Pointer[func() map[usage.Key]uint64] // nil before ExportStored
}

func (c *storedCollector) Describe(out chan<- *prometheus.Desc) { out <- descUsageStored }

func (c *storedCollector) Collect(out chan<- prometheus.Metric) {
	measure := c.measure.Load()
	if measure == nil {
		return
	}
	series := make(map[usage.Key]uint64)
	for k, bytes := range (*measure)() {
		if c.metrics.OfStream(k.Stream).isOther {
			k.Stream = otherLabel
		}
		series[k] += bytes
	}
	for k, bytes := range series {
		out <- prometheus.MustNewConstMetric(descUsageStored, prometheus.GaugeValue, float64(bytes), k.Tenant, k.Stream)
	}
}
