package console

import (
	"cmp"
	"slices"

	"shardstream/gateway/access/permission"
	"shardstream/gateway/access/quota"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/console/traffic"
	"shardstream/gateway/kinesis"
	"shardstream/internal/usage"
	"shardstream/metadata"
)

// This file has the route for the overview of usage: the stored, written and read bytes of each stream and tenant.

// overviewRow is a row of the usage report with the current load. Like stored bytes, the load counts for a stream's owner.
type overviewRow struct {
	usage.Row
	Streams     int     `json:"streams,omitempty"` // that exist, and that the tenant owns
	WriteRate   float32 `json:"writeBytesPerSecond,omitempty"`
	ReadRate    float32 `json:"readBytesPerSecond,omitempty"`
	StoredQuota int64   `json:"storedQuota,omitempty"` // only in a tenant's row
}

func (r *overviewRow) add(other overviewRow) {
	r.Add(other.Row)
	r.Streams += other.Streams
	r.WriteRate += other.WriteRate
	r.ReadRate += other.ReadRate
}

// ownerOverview covers only what the caller may see, also in its totals.
type ownerOverview struct {
	FromMs   int64         `json:"fromMs"`   // the start of the written and read bytes
	WindowMs int64         `json:"windowMs"` // of the rates
	Total    overviewRow   `json:"total"`
	Tenants  []overviewRow `json:"tenants"`
	Streams  []overviewRow `json:"streams"`
	Partial  bool          `json:"partial,omitempty"` // some shards are not measured
}

func (s *Console) getOverview(c *operation.Call, _ Request) (any, *kinesis.Error) {
	report, err := s.survey.Usage(c.Context())
	if err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	load, viewer := s.traffic.Load(), newUsageViewer(c)
	o := ownerOverview{FromMs: report.FromMs, WindowMs: load.WindowMs, Streams: []overviewRow{}}
	for _, r := range report.Streams {
		row, isPartial, isVisible := viewer.show(r, load)
		if isVisible {
			o.Streams = append(o.Streams, row)
			o.Total.add(row)
			o.Partial = o.Partial || isPartial
		}
	}
	o.Tenants = viewer.sumByTenant(o.Streams)
	o.Partial = o.Partial || (viewer.unrestricted && report.Problem != "")
	return o, nil
}

// usageViewer decides which rows a caller sees. A tenant's access key gets the rows of its tenant. Any other restricted
// key gets the owners' rows without their names. Both need the permission to describe a row's stream.
type usageViewer struct {
	call         *operation.Call
	meta         *metadata.View
	unrestricted bool
	tenant       string
}

func newUsageViewer(c *operation.Call) usageViewer {
	v := usageViewer{call: c, meta: c.Metacache.Load(), unrestricted: c.IsUnrestricted()}
	if key := c.Credential(); key != nil {
		v.tenant = key.Tenant
	}
	return v
}

// show returns a stream's row as the caller may see it. isPartial means that the load of some shards is unknown.
func (v usageViewer) show(r usage.Row, load *traffic.Sample) (row overviewRow, isPartial, isVisible bool) {
	owner := v.call.Quotas.TenantOf(r.Stream)
	if !v.unrestricted {
		if r.Tenant != cmp.Or(v.tenant, owner) || !v.call.Allows(trafficRight, permission.Stream(r.Stream), v.meta) {
			return row, false, false
		}
	}
	row.Row = r
	if s := v.meta.StreamByName(r.Stream); s != nil && r.Tenant == owner {
		rates := load.StreamLoad(s.Id)
		row.Streams = 1
		row.WriteRate, row.ReadRate = rates.WriteBytes, rates.TotalReadBytes
		isPartial = rates.Partial
	}
	if !v.unrestricted {
		row.Tenant = v.tenant
	}
	return row, isPartial, true
}

// sumByTenant includes the visible tenants that have no streams. It returns no rows if no tenant is visible.
func (v usageViewer) sumByTenant(streams []overviewRow) []overviewRow {
	sums := make(map[string]*overviewRow)
	v.call.Quotas.EachTenant(func(t *quota.Tenant, _ *quota.Meter) {
		if v.unrestricted || t.Name == v.tenant {
			sums[t.Name] = &overviewRow{Row: usage.Row{Tenant: t.Name}, StoredQuota: t.Limits[quota.StoredBytes]}
		}
	})
	rows := []overviewRow{}
	if len(sums) == 0 {
		return rows
	}
	for _, r := range streams {
		if sums[r.Tenant] == nil {
			sums[r.Tenant] = &overviewRow{Row: usage.Row{Tenant: r.Tenant}}
		}
		sums[r.Tenant].add(r)
	}
	for _, sum := range sums {
		rows = append(rows, *sum)
	}
	slices.SortFunc(rows, func(a, b overviewRow) int { return cmp.Compare(a.Tenant, b.Tenant) })
	return rows
}
