package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/access/quota"
	"shardstream/internal/usage"
)

// This file has the metrics that each scrape computes, so that a removed tenant or stream leaves no series.

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(prefix+name, help, labels, nil)
}

var (
	descSkew           = desc("clock_skew_seconds", "By how much this gateway's clock is ahead of the cluster's.")
	descAccessWarnings = desc("access_warnings", "Present warnings of the resource policies and of the credentials file.", "source")
	descUsageStored    = desc("usage_stored_bytes", "Bytes that one copy of a stream's records takes. Every gateway reports the same.", "tenant", "stream")
	descQuotaLimit     = desc("quota_limit", "A tenant's quota, as the credentials file has it.", "tenant", "quota")
	descQuotaUsed      = desc("quota_used", "A tenant's streams, open shards, mappings, longest retention and stored bytes.", "tenant", "quota")
	descQuotaCharged   = desc("quota_charged_total", "Bytes and requests that this gateway has charged to a tenant's rates.", "tenant", "quota")
	descQuotaRefusals  = desc("quota_refusals_total", "Requests that this gateway has refused because of a tenant's quota.", "tenant", "quota")
)

// ExportSkew exports the skew of the gateway's clock.
func (m *Metrics) ExportSkew(skew func() time.Duration) {
	m.skew.set(func(out chan<- prometheus.Metric) {
		out <- prometheus.MustNewConstMetric(descSkew, prometheus.GaugeValue, skew().Seconds())
	})
}

// ExportAccessWarnings exports the number of warnings by their source.
func (m *Metrics) ExportAccessWarnings(count func() map[string]int) {
	m.warnings.set(func(out chan<- prometheus.Metric) {
		for source, n := range count() {
			out <- prometheus.MustNewConstMetric(descAccessWarnings, prometheus.GaugeValue, float64(n), source)
		}
	})
}

// ExportStored exports the stored bytes of each stream.
func (m *Metrics) ExportStored(measure func() map[usage.Key]uint64) {
	m.stored.set(func(out chan<- prometheus.Metric) {
		series := make(map[usage.Key]uint64)
		for k, bytes := range measure() {
			if m.OfStream(k.Stream).isOther {
				k.Stream = otherLabel
			}
			series[k] += bytes
		}
		for k, bytes := range series {
			out <- prometheus.MustNewConstMetric(descUsageStored, prometheus.GaugeValue, float64(bytes), k.Tenant, k.Stream)
		}
	})
}

// ExportTenants exports the quotas and the use of the tenants that each lists.
func (m *Metrics) ExportTenants(each func(func(*quota.Tenant, *quota.Meter))) {
	m.quotas.set(func(out chan<- prometheus.Metric) {
		each(func(t *quota.Tenant, meter *quota.Meter) { collectQuotas(out, t, meter) })
	})
}

func collectQuotas(out chan<- prometheus.Metric, t *quota.Tenant, m *quota.Meter) {
	for k := range quota.Kinds {
		send := func(d *prometheus.Desc, kind prometheus.ValueType, n int64) {
			out <- prometheus.MustNewConstMetric(d, kind, float64(n), t.Name, k.String())
		}
		if t.Limits[k] > 0 {
			send(descQuotaLimit, prometheus.GaugeValue, t.Limits[k])
			send(descQuotaRefusals, prometheus.CounterValue, m.Refused[k].Load())
		}
		if k.IsRate() {
			send(descQuotaCharged, prometheus.CounterValue, m.Used[k].Load())
		} else if k != quota.StoredBytes || t.Limits[k] > 0 { // gateways measure stored bytes only for a quota
			send(descQuotaUsed, prometheus.GaugeValue, m.Used[k].Load())
		}
	}
}
