package limits

import (
	"math/rand/v2"
	"time"

	"shardstream/gateway/access/quota"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// A mapping has no caller, so the tenant of each stream pays for what the mapping reads and writes there.

func (q *Quotas) ownerOf(stream string, op kinesis.Op) Payer {
	return Payer{quotas: q, tenant: q.tenants().Owner(stream), op: op}
}

// ChargeMapping charges a mapping's read to the tenant of its stream, or returns how long to wait. It charges at most one
// second of the rate, so that the tenant's clients never wait for a large debt.
func (q *Quotas) ChargeMapping(stream string, bytes int) (charged int, delay time.Duration) {
	owner := q.ownerOf(stream, kinesis.GetRecords)
	if owner.tenant == nil {
		return bytes, 0
	}
	bytes = owner.ReadLimit(bytes)
	if delay := owner.take(quota.ReadBytes, bytes); delay > 0 {
		return 0, delay + rand.N(readerJitter)
	}
	return bytes, 0
}

// ChargeFailureRecord charges a mapping's failure record to the tenant of the stream that receives it, or refuses the record.
func (q *Quotas) ChargeFailureRecord(stream string, bytes int) *kinesis.Error {
	if failure := q.CheckStored(kinesis.PutRecord, stream, bytes); failure != nil {
		return failure
	}
	return q.ownerOf(stream, kinesis.PutRecord).ChargeWrite(bytes)
}

// CheckMappings refuses a further mapping if the stream's tenant has all that it may have.
func (q *Quotas) CheckMappings(op kinesis.Op, m *metadata.View, stream string) *kinesis.Error {
	tenants := q.tenants()
	t, needed := tenants.Owner(stream), int64(1)
	if t == nil || t.Limits[quota.Mappings] == 0 {
		return nil
	}
	for v := range m.Mappings {
		if tenants.Owner(v.Name) == t && !metadata.IsDeleted(v.Stream) {
			needed++
		}
	}
	if needed > t.Limits[quota.Mappings] {
		return q.refuse(op, t.Name, quota.Mappings, t.Limits[quota.Mappings], needed)
	}
	return nil
}
