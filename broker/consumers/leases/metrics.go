package leases

import "github.com/prometheus/client_golang/prometheus"

var (
	descUsed  = prometheus.NewDesc("shardstream_lease_store_used", "How much of a limited resource the lease store uses.", []string{"resource"}, nil)
	descLimit = prometheus.NewDesc("shardstream_lease_store_limit", "The lease store's limit of a resource.", []string{"resource"}, nil)
)

// Describe implements prometheus.Collector.
func (s *Service) Describe(out chan<- *prometheus.Desc) {
	out <- descUsed
	out <- descLimit
}

// Collect exports nothing unless this node leads the store and has replayed its ledger.
func (s *Service) Collect(out chan<- prometheus.Metric) {
	for _, l := range s.leaders.All() {
		l.mu.Lock()
		ready, resources := l.log.Ready(), l.store.Resources()
		l.mu.Unlock()
		if !ready {
			continue
		}
		for _, r := range resources {
			out <- prometheus.MustNewConstMetric(descUsed, prometheus.GaugeValue, float64(r.Used), r.Name)
			out <- prometheus.MustNewConstMetric(descLimit, prometheus.GaugeValue, float64(r.Limit), r.Name)
		}
	}
}
