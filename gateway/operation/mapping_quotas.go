package operation

import (
	"context"
	"math/rand/v2"
	"time"

	"shardstream/gateway/access/quota"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// A mapping has no caller, so the tenant of each stream pays for what the mapping reads and writes there.

// onlyCountsMappings reports whether quotas must not slow mappings yet. Release 1.0.0 does not charge mappings, and a slowed
// mapping can exceed its age limit. A trial of a later release must not cost records.
func (s *Service) onlyCountsMappings() bool {
	return metadata.Lacking(s.Metacache.Load().Brokers, metadata.FeatureMappingQuotas) != nil
}

// ChargeMapping charges a mapping's read to the tenant of its stream, or returns how long to wait. It charges at most one
// second of the rate, so that the tenant's clients never wait for a large debt.
func (s *Service) ChargeMapping(stream string, bytes int) (charged int, delay time.Duration) {
	t := s.tenants().Owner(stream)
	if t == nil {
		return bytes, 0
	}
	if s.onlyCountsMappings() {
		s.meters.Of(t.Name).Used[quota.ReadBytes].Add(int64(bytes))
		return bytes, 0
	}
	if limit := t.Limits[quota.ReadBytes]; limit > 0 {
		bytes = min(bytes, int(limit))
	}
	if delay := (&Call{Service: s}).take(t, quota.ReadBytes, bytes); delay > 0 {
		return 0, delay + rand.N(eventJitter)
	}
	return bytes, 0
}

// PutFailureRecord puts a mapping's failure record as an OwnCall, within the quotas of the stream's tenant.
func (s *Service) PutFailureRecord(ctx context.Context, stream, key string, data []byte) error {
	c, bytes := &Call{Service: s, Op: kinesis.PutRecord}, len(key)+len(data)
	failure := c.chargeFailureRecord(stream, bytes)
	if failure == nil {
		_, failure = s.runOwn(ctx, c.Op, map[string]any{"StreamName": stream, "PartitionKey": key, "Data": data}, nil)
	}
	if failure != nil {
		return failure
	}
	return nil
}

func (c *Call) chargeFailureRecord(stream string, bytes int) *kinesis.Error {
	t := c.tenants().Owner(stream)
	if t != nil && c.onlyCountsMappings() {
		c.meters.Of(t.Name).Used[quota.WriteBytes].Add(int64(bytes))
		return nil
	}
	if failure := c.checkStored(stream, bytes); failure != nil {
		return failure
	}
	return c.chargeTo(t, quota.WriteBytes, bytes)
}

// CheckMappingQuota refuses a further mapping if the stream's tenant has all that it may have.
func (c *Call) CheckMappingQuota(m *metadata.View, stream string) *kinesis.Error {
	tenants := c.tenants()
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
		return c.overQuota(t.Name, quota.Mappings, t.Limits[quota.Mappings], needed)
	}
	return nil
}
