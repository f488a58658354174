package operation

import (
	"context"
	"math/rand/v2"
	"time"

	"shardstream/gateway/access/quota"
	"shardstream/gateway/kinesis"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
)

// stopwatch returns a function that returns the time since this call.
func stopwatch(now func() time.Time) func() time.Duration {
	start := now()
	return func() time.Duration { return now().Sub(start) }
}

// tenant returns the caller's tenant with its current quotas, or nil. A subscription can outlast a
// reload of the credentials file.
func (c *Call) tenant() *quota.Tenant {
	if c.who == nil || c.who.Tenant == "" {
		return nil
	}
	return c.tenants().ByName[c.who.Tenant]
}

// take charges n to one of a tenant's rates and returns 0. If the rate is used up, take charges
// nothing and returns how long to wait.
func (c *Call) take(t *quota.Tenant, k quota.Kind, n int) time.Duration {
	m := c.meters.Of(t.Name)
	limiter := &m.Rates[k]
	if c.Op == kinesis.DeleteStream || c.Op == kinesis.DeleteQueue || c.Op == kinesis.DecreaseStreamRetentionPeriod {
		limiter = &m.Cleanups
	} else if c.api != nil && c.api.Service == "dynamodb" {
		limiter = &m.Leases
	}
	delay := limiter.Take(t.Limits[k], c.elapsed(), int64(n))
	if delay == 0 {
		m.Used[k].Add(int64(n))
	}
	return delay
}

// charge charges n to a rate of the caller's tenant, or refuses the call.
func (c *Call) charge(k quota.Kind, n int) *kinesis.Error {
	t := c.tenant()
	if t != nil && c.ForSite && (c.api == consoleAPI || c.class == Control) {
		return c.chargePoll(t, k, n)
	}
	return c.chargeTo(t, k, n)
}

// chargeTo is like charge for a given tenant, which may be nil.
func (c *Call) chargeTo(t *quota.Tenant, k quota.Kind, n int) *kinesis.Error {
	if t == nil || c.take(t, k, n) == 0 {
		return nil
	}
	c.meters.Of(t.Name).Refused[k].Add(1)
	return kinesis.TenantRateExceeded(c.Op, t.Name, k.String(), t.Limits[k])
}

// minPollRate lets a tenant with a small quota use the console. It is in calls per second.
const minPollRate = 20

// chargePoll is like charge for the console's separate allowance, which the tenant's metrics omit.
func (c *Call) chargePoll(t *quota.Tenant, k quota.Kind, n int) *kinesis.Error {
	limit := t.Limits[k]
	if k == quota.Requests && limit > 0 {
		limit = max(limit, minPollRate)
	}
	if c.meters.Of(t.Name).Polls[k].Take(limit, c.elapsed(), int64(n)) == 0 {
		return nil
	}
	return kinesis.TenantRateExceeded(c.Op, t.Name, k.String()+" for the console", limit)
}

func (c *Call) overQuota(tenant string, k quota.Kind, limit, needed int64) *kinesis.Error {
	c.meters.Of(tenant).Refused[k].Add(1)
	return kinesis.TenantQuotaExceeded(c.Op, tenant, k.String(), limit, needed)
}

// chargeRequest counts an authenticated request against its tenant's quota. It also refuses a put or a
// get whose byte rate is used up, before the gateway decodes or reads anything.
func (c *Call) chargeRequest() (failure *kinesis.Error) {
	switch c.Op {
	case kinesis.PutRecord, kinesis.PutRecords:
		failure = c.charge(quota.WriteBytes, 0)
	case kinesis.GetRecords:
		failure = c.charge(quota.ReadBytes, 0)
	}
	if failure != nil {
		return failure
	}
	return c.charge(quota.Requests, 1)
}

// refundDryRun moves a dry run from its tenant's request rate to a separate allowance of the same size.
// chargeRequest cannot do that, because it runs before the body is decoded. Dry runs above the
// allowance stay charged, so that a tenant cannot make unlimited calls.
func (c *Call) refundDryRun() {
	if t := c.tenant(); t != nil {
		if m := c.meters.Of(t.Name); m.DryRuns.Take(t.Limits[quota.Requests], c.elapsed(), 1) == 0 {
			m.Rates[quota.Requests].Refund(1)
		}
	}
}

// ChargePut checks a put against the stored bytes of the stream's owner, and charges it to the
// caller's tenant. It charges once, even if the operation runs again.
//
// A refusal must fail the whole request. The SDK then repeats the same body with the same invocation
// id, and leaders recognise records that an earlier attempt has stored (I22).
func (c *Call) ChargePut(stream string, bytes int) *kinesis.Error {
	if c.who == nil || c.charged {
		return nil
	}
	if failure := c.checkStored(stream, bytes); failure != nil || c.DryRun {
		return failure
	}
	failure := c.charge(quota.WriteBytes, bytes)
	c.charged = failure == nil
	return failure
}

// checkStored refuses a put if the stream's owner has used up its stored bytes.
func (c *Call) checkStored(stream string, bytes int) *kinesis.Error {
	if t := c.tenants().Owner(stream); t != nil {
		limit, used := t.Limits[quota.StoredBytes], c.meters.Of(t.Name).Used[quota.StoredBytes].Load()
		if limit > 0 && used >= limit {
			return c.overQuota(t.Name, quota.StoredBytes, limit, used+int64(bytes))
		}
	}
	return nil
}

// ReadLimit returns bytes, or one second of the tenant's read rate if that is less. After a larger
// answer, the tenant's iterators could expire before it may read again.
func (c *Call) ReadLimit(bytes int) int {
	if t := c.tenant(); t != nil && t.Limits[quota.ReadBytes] > 0 {
		return min(bytes, int(t.Limits[quota.ReadBytes]))
	}
	return bytes
}

// ChargeRead charges the answer of a GetRecords to the caller's tenant, or refuses the call.
func (c *Call) ChargeRead(bytes int) *kinesis.Error { return c.charge(quota.ReadBytes, bytes) }

// eventJitter spreads the waiting subscriptions of a tenant, so that each gets its turn.
const eventJitter = 200 * time.Millisecond

// ChargeEvent waits until the caller's tenant may read, and charges an event of a subscription. It
// reports whether it did so before the deadline and before ctx ended.
func (c *Call) ChargeEvent(ctx context.Context, deadline time.Time, bytes int) bool {
	t := c.tenant()
	for t != nil && bytes > 0 {
		delay := c.take(t, quota.ReadBytes, bytes)
		if delay == 0 {
			break
		}
		left := time.Until(deadline)
		if left <= 0 || wait.For(ctx, min(left, delay+rand.N(eventJitter))) != nil {
			return false
		}
	}
	return true
}

// CheckRetentionQuota refuses a retention above the quota of the stream's owner.
func (c *Call) CheckRetentionQuota(stream string, hours int32) *kinesis.Error {
	if t := c.tenants().Owner(stream); t != nil {
		if limit := t.Limits[quota.RetentionHours]; limit > 0 && int64(hours) > limit {
			return c.overQuota(t.Name, quota.RetentionHours, limit, int64(hours))
		}
	}
	return nil
}

// ProposeWithinQuota proposes a command that can add a stream or shards. It first gives the metadata
// the current quotas, so that the command cannot overtake them. It returns an error for a refusal by
// a tenant's quota, and leaves other refusals to the caller.
func (c *Call) ProposeWithinQuota(command *pb.Command, s Subject) (*pb.CommandResult, *kinesis.Error) {
	if !c.decide(addShards, c.Metacache.Load(), mention{Address: Address{Name: s.Name}}).allows() {
		return nil, kinesis.NotOfTenant(s.Name, c.who.Tenant)
	}
	if owner := c.tenants().Owner(s.Name); owner != nil && limitsShards(owner) {
		if err := c.publishQuotas(c.Context()); err != nil {
			return nil, c.Fail(err, s)
		}
	}
	r, err := c.Metacache.Propose(c.Context(), command)
	switch {
	case err != nil:
		return nil, c.Fail(err, s)
	case r.Refusal == pb.Refusal_REFUSAL_TENANT_STREAMS:
		return nil, c.overQuota(r.Tenant, quota.Streams, int64(r.Limit), int64(r.Current+r.Additional))
	case r.Refusal == pb.Refusal_REFUSAL_TENANT_SHARDS:
		return nil, c.overQuota(r.Tenant, quota.Shards, int64(r.Limit), int64(r.Current+r.Additional))
	}
	return r, nil
}
