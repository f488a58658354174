package limits

import (
	"math/rand/v2"
	"strings"
	"time"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/quota"
	"shardstream/gateway/kinesis"
)

// Payer charges one call to the rates of a tenant. Without a tenant, it charges and refuses nothing.
type Payer struct {
	quotas *Quotas
	tenant *quota.Tenant
	op     kinesis.Op
	// isPoll means that the console repeats this read. Polls have a separate allowance, which the tenant's metrics omit.
	isPoll bool
}

// PayerOf returns the Payer for a caller, who may be nil. It has the tenant's current quotas, so a call that can outlast
// a reload of the credentials file must not keep it.
func (q *Quotas) PayerOf(who *credentials.Credential, op kinesis.Op, isPoll bool) Payer {
	if who == nil || who.Tenant == "" {
		return Payer{}
	}
	return Payer{quotas: q, tenant: q.tenants().ByName[who.Tenant], op: op, isPoll: isPoll}
}

func (p Payer) meter() *quota.Meter { return p.quotas.meters.Of(p.tenant.Name) }

// take charges n to one of the tenant's rates and returns 0. If the rate is used up, take charges
// nothing and returns how long to wait.
func (p Payer) take(k quota.Kind, n int) time.Duration {
	m := p.meter()
	// Calls that free space and lease calls have limiters of their own, at the same rate; see quota.Meter.
	limiter := &m.Rates[k]
	switch {
	case p.op == kinesis.DeleteStream, p.op == kinesis.DeleteQueue, p.op == kinesis.DecreaseStreamRetentionPeriod:
		limiter = &m.Cleanups
	case strings.HasPrefix(string(p.op), "dynamodb:"):
		limiter = &m.Leases
	}
	delay := limiter.Take(p.tenant.Limits[k], p.quotas.elapsed(), int64(n))
	if delay == 0 {
		m.Used[k].Add(int64(n))
	}
	return delay
}

// charge charges n to one of the tenant's rates, or refuses the call.
func (p Payer) charge(k quota.Kind, n int) *kinesis.Error {
	if p.tenant == nil {
		return nil
	}
	if p.isPoll {
		return p.chargePoll(k, n)
	}
	if p.take(k, n) == 0 {
		return nil
	}
	p.quotas.countRefusal(p.tenant.Name, k)
	return kinesis.TenantRateExceeded(p.op, p.tenant.Name, k.String(), p.tenant.Limits[k])
}

// minPollRate lets a tenant with a small quota use the console. It is in calls per second.
const minPollRate = 20

func (p Payer) chargePoll(k quota.Kind, n int) *kinesis.Error {
	limit := p.tenant.Limits[k]
	if k == quota.Requests && limit > 0 {
		limit = max(limit, minPollRate)
	}
	if p.meter().Polls[k].Take(limit, p.quotas.elapsed(), int64(n)) == 0 {
		return nil
	}
	return kinesis.TenantRateExceeded(p.op, p.tenant.Name, k.String()+" for the console", limit)
}

// ChargeRequest counts an authenticated request. It also refuses a put or a get whose byte rate is used up,
// before the gateway decodes or reads anything.
func (p Payer) ChargeRequest() (failure *kinesis.Error) {
	switch p.op {
	case kinesis.PutRecord, kinesis.PutRecords:
		failure = p.ChargeWrite(0)
	case kinesis.GetRecords:
		failure = p.ChargeRead(0)
	}
	if failure != nil {
		return failure
	}
	return p.charge(quota.Requests, 1)
}

// RefundDryRun moves a dry run from the request rate to a separate allowance of the same size.
// ChargeRequest cannot do that, because it runs before the body is decoded. Dry runs above the
// allowance stay charged, so that a tenant cannot make unlimited calls.
func (p Payer) RefundDryRun() {
	if p.tenant == nil {
		return
	}
	m := p.meter()
	if m.DryRuns.Take(p.tenant.Limits[quota.Requests], p.quotas.elapsed(), 1) == 0 {
		m.Rates[quota.Requests].Refund(1)
	}
}

// ChargeWrite charges the records of a put, or refuses the call.
func (p Payer) ChargeWrite(bytes int) *kinesis.Error { return p.charge(quota.WriteBytes, bytes) }

// ChargeRead charges the records of a response, or refuses the call.
func (p Payer) ChargeRead(bytes int) *kinesis.Error { return p.charge(quota.ReadBytes, bytes) }

// ReadLimit returns bytes, or one second of the tenant's read rate if that is less. After a larger
// response, the tenant's iterators could expire before it may read again.
func (p Payer) ReadLimit(bytes int) int {
	if p.tenant != nil && p.tenant.Limits[quota.ReadBytes] > 0 {
		return min(bytes, int(p.tenant.Limits[quota.ReadBytes]))
	}
	return bytes
}

// readerJitter spreads the waiting subscriptions and deliveries of a tenant, so that each gets its turn.
const readerJitter = 200 * time.Millisecond

// TakeRead is like ChargeRead for a reader that waits. It charges all bytes, or charges none and returns how long to wait.
func (p Payer) TakeRead(bytes int) (charged int, delay time.Duration) {
	if p.tenant == nil || bytes == 0 {
		return bytes, 0
	}
	if delay := p.take(quota.ReadBytes, bytes); delay > 0 {
		return 0, delay + rand.N(readerJitter)
	}
	return bytes, 0
}
