package metrics

import (
	"time"

	"shardstream/gateway/access/quota"
	"shardstream/internal/usage"
)

var (
	descSkew           = desc(prefix+"clock_skew_seconds", "By how much this gateway's clock is ahead of the cluster's.")
	descAccessWarnings = desc(prefix+"access_warnings", "Present warnings of the resource policies and of the credentials file.", "source")
	descUsageStored    = desc(prefix+"usage_stored_bytes", "Bytes that one copy of a stream's records takes. Every gateway reports the same.", "tenant", "stream")
	descQuotaLimit     = desc(prefix+"quota_limit", "A tenant's quota, as the credentials file has it.", "tenant", "quota")
	descQuotaUsed      = desc(prefix+"quota_used", "A tenant's streams, open shards, mappings, longest retention and stored bytes.", "tenant", "quota")
	descQuotaCharged   = desc(prefix+"quota_charged_total", "Bytes and requests that this gateway has charged to a tenant's rates.", "tenant", "quota")
	descQuotaRefusals  = desc(prefix+"quota_refusals_total", "Requests that this gateway has refused because of a tenant's quota.", "tenant", "quota")
)

// Sources has the functions that each scrape calls, so that a removed tenant or stream leaves no series.
type Sources struct {
	Skew           func() time.Duration        // of the gateway's clock
	AccessWarnings func() map[string]int       // by their source
	Stored         func() map[usage.Key]uint64 // bytes
	EachTenant     func(func(*quota.Tenant, *quota.Meter))
}

// SetSources replaces the sources, as after a reset of the gateway.
func (m *Metrics) SetSources(s Sources) { m.sources.Store(&s) }

func (m *Metrics) collectSources(out scrape, s *Sources) {
	out.gauge(descSkew, s.Skew().Seconds())
	for source, n := range s.AccessWarnings() {
		out.gauge(descAccessWarnings, float64(n), source)
	}
	s.EachTenant(out.quotas)

	stored := make(map[usage.Key]uint64)
	for k, bytes := range s.Stored() {
		if m.OfStream(k.Stream).isOther {
			k.Stream = otherLabel
		}
		stored[k] += bytes
	}
	for k, bytes := range stored {
		out.gauge(descUsageStored, float64(bytes), k.Tenant, k.Stream)
	}
}

func (out scrape) quotas(t *quota.Tenant, m *quota.Meter) {
	for k := range quota.Kinds {
		if t.Limits[k] > 0 {
			out.gauge(descQuotaLimit, float64(t.Limits[k]), t.Name, k.String())
			out.counter(descQuotaRefusals, m.Refused[k].Load(), t.Name, k.String())
		}
		if k.IsRate() {
			out.counter(descQuotaCharged, m.Used[k].Load(), t.Name, k.String())
		} else if k != quota.StoredBytes || t.Limits[k] > 0 { // gateways measure stored bytes only for a quota
			out.gauge(descQuotaUsed, float64(m.Used[k].Load()), t.Name, k.String())
		}
	}
}
