package metrics

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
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
