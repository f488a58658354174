// Package limits enforces the quotas of tenants and AWS's call rates. Each gateway counts its own calls.
package limits

import (
	"context"
	"log/slog"
	"time"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/quota"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/cluster/metacache"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/metrics/rejections"
	pb "shardstream/proto/shardstream/v1"
)

// QuotasConfig has what Quotas needs of its gateway.
type QuotasConfig struct {
	Credentials func() *credentials.Set // nil if authentication is off
	Metacache   *metacache.Cache
	Leaders     *leaders.Client
	Rejections  *rejections.Tracker
	Log         *slog.Logger
	Now         func() time.Time // the local clock
	Interval    time.Duration    // the shortest pause between two measurements of what tenants use
}

// Quotas enforces the quotas of tenants. The owner of a stream pays for what the stream holds, and a Payer for rates.
type Quotas struct {
	cfg     QuotasConfig
	meters  quota.Meters
	elapsed func() time.Duration // the meters' clock
}

// NewQuotas returns a Quotas whose meters are empty. The caller must run Follow.
func NewQuotas(cfg QuotasConfig) *Quotas {
	now := cfg.Now
	start := now()
	return &Quotas{cfg: cfg, elapsed: func() time.Duration { return now().Sub(start) }}
}

var noTenants quota.Tenants

func (q *Quotas) tenants() *quota.Tenants {
	if q.cfg.Credentials == nil {
		return &noTenants
	}
	return &q.cfg.Credentials().Tenants
}

// TenantOf returns the name of the tenant that owns a stream, or "".
func (q *Quotas) TenantOf(stream string) string {
	if t := q.tenants().Owner(stream); t != nil {
		return t.Name
	}
	return ""
}

func (q *Quotas) countRefusal(tenant string, k quota.Kind) {
	q.meters.Of(tenant).Refused[k].Add(1)
	q.cfg.Rejections.OverQuota(tenant, k.String())
}

// refuse counts a refusal, and returns its error.
func (q *Quotas) refuse(op kinesis.Op, tenant string, k quota.Kind, limit, needed int64) *kinesis.Error {
	q.countRefusal(tenant, k)
	return kinesis.TenantQuotaExceeded(op, tenant, k.String(), limit, needed)
}

// CheckStored refuses a put if the stream's owner has used up its stored bytes.
func (q *Quotas) CheckStored(op kinesis.Op, stream string, bytes int) *kinesis.Error {
	if t := q.tenants().Owner(stream); t != nil {
		limit, used := t.Limits[quota.StoredBytes], q.meters.Of(t.Name).Used[quota.StoredBytes].Load()
		if limit > 0 && used >= limit {
			return q.refuse(op, t.Name, quota.StoredBytes, limit, used+int64(bytes))
		}
	}
	return nil
}

// CheckRetention refuses a retention above the quota of the stream's owner.
func (q *Quotas) CheckRetention(op kinesis.Op, stream string, hours int32) *kinesis.Error {
	if t := q.tenants().Owner(stream); t != nil {
		if limit := t.Limits[quota.RetentionHours]; limit > 0 && int64(hours) > limit {
			return q.refuse(op, t.Name, quota.RetentionHours, limit, int64(hours))
		}
	}
	return nil
}

// Propose proposes a command that can add shards to a stream. It first gives the metadata the current quotas, so that
// the command cannot overtake them.
func (q *Quotas) Propose(ctx context.Context, stream string, command *pb.Command) (*pb.CommandResult, error) {
	if owner := q.tenants().Owner(stream); owner != nil && owner.LimitsShards() {
		if err := q.publishQuotas(ctx); err != nil {
			return nil, err
		}
	}
	return q.cfg.Metacache.Propose(ctx, command)
}

// Refused returns the error for a command that a tenant's quota has refused, and nil for any other result.
func (q *Quotas) Refused(op kinesis.Op, r *pb.CommandResult) *kinesis.Error {
	switch r.Refusal {
	case pb.Refusal_REFUSAL_TENANT_STREAMS:
		return q.refuse(op, r.Tenant, quota.Streams, int64(r.Limit), int64(r.Current+r.Additional))
	case pb.Refusal_REFUSAL_TENANT_SHARDS:
		return q.refuse(op, r.Tenant, quota.Shards, int64(r.Limit), int64(r.Current+r.Additional))
	}
	return nil
}
