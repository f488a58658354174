package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/access/quota"
)

func quotaDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("shardstream_gateway_"+name, help, []string{"tenant", "quota"}, nil)
}

var (
	descQuotaLimit    = quotaDesc("quota_limit", "A tenant's quota, as the credentials file has it.")
	descQuotaUsed     = quotaDesc("quota_used", "A tenant's streams, open shards, mappings, longest retention and stored bytes.")
	descQuotaCharged  = quotaDesc("quota_charged_total", "Bytes and requests that this gateway has charged to a tenant's rates.")
	descQuotaRefusals = quotaDesc("quota_refusals_total", "Requests that this gateway has refused because of a tenant's quota.")
)

// quotaCollector reads the tenants' meters at each scrape, so a removed tenant leaves no series.
type quotaCollector struct {
	each atomic.Pointer[func(func(*quota.Tenant, *quota.Meter))]
}

// ExportTenants exports the quotas and the use of all tenants. Each scrape calls the given
// function to list the tenants.
func (m *Metrics) ExportTenants(each func(func(*quota.Tenant, *quota.Meter))) {
	m.quotas.each.Store(&each)
}

func (c *quotaCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descQuotaLimit, descQuotaUsed, descQuotaCharged, descQuotaRefusals} {
		out <- d
	}
}

func (c *quotaCollector) Collect(out chan<- prometheus.Metric) {
	each := c.each.Load()
	if each == nil {
		return
	}
	(*each)(func(t *quota.Tenant, m *quota.Meter) {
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
	})
}
