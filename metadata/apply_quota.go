package metadata

import (
	"strings"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A tenant owns the streams whose names match the patterns of its quota. A pattern is a name, or a prefix with a final "*".

// maxQuotaBytes limits the size of all quotas. Every watcher receives them with each change.
const maxQuotaBytes = 512 << 10

// setQuotas replaces all quotas. A tenant that is above its new quota keeps what it has.
func (d *draft) setQuotas(c *pb.SetQuotas) *pb.CommandResult {
	const overhead = 16 // more than protobuf adds to a quota or a pattern
	size := 0
	for _, q := range c.GetQuotas() {
		size += overhead + len(q.GetTenant())
		for _, pattern := range q.GetPatterns() {
			size += overhead + len(pattern)
		}
	}
	if size > maxQuotaBytes {
		return refuse(stream.LimitExceeded, "quotas of %d bytes exceed the limit of %d", size, maxQuotaBytes)
	}
	d.editCluster().Quotas = c.GetQuotas()
	return &pb.CommandResult{}
}

// QuotaOf returns the quota of the tenant that owns a stream name, or nil.
func (s *State) QuotaOf(name string) *pb.Quota {
	for _, q := range s.cluster.GetQuotas() {
		for _, pattern := range q.GetPatterns() {
			prefix, wild := strings.CutSuffix(pattern, "*")
			if name == pattern || (wild && strings.HasPrefix(name, prefix)) {
				return q
			}
		}
	}
	return nil
}

// QuotaUse returns how many streams and shards count against a tenant's quota. Streams that are being
// deleted do not count. During a reshard, a stream counts with its open shards before or after the
// reshard, whichever are more. A ledger counts only as one shard of its queue's stream.
func (s *State) QuotaUse(q *pb.Quota) (streams, shards int) {
	count := func(_ []byte, id any) bool {
		if e := s.entry(id.(uint64)); !IsDeleted(e.stream) && !IsLedger(e.stream) {
			re := e.stream.GetReshard()
			streams++
			// During a reshard, e.open counts the parents, the intermediate (passing) shards and the children. Of these, only the
			// larger of the two sets, parents or children, remains after the subtractions.
			shards += e.open + len(e.stream.GetLedgers()) - len(re.GetPassing()) - min(len(re.GetParents()), len(re.GetChildren()))
		}
		return false
	}
	for _, pattern := range q.GetPatterns() {
		if prefix, wild := strings.CutSuffix(pattern, "*"); wild {
			s.names.Root().WalkPrefix([]byte(prefix), count)
		} else if id, ok := s.names.Get([]byte(pattern)); ok {
			count(nil, id)
		}
	}
	return streams, shards
}

// checkTenant refuses additional streams and shards that would exceed the quota of the tenant that
// owns a stream name. It never refuses a command that adds nothing.
func (s *State) checkTenant(name string, moreStreams, moreShards int) *pb.CommandResult {
	q := s.QuotaOf(name)
	check := func(why pb.Refusal, what string, current, more int, limit uint32) *pb.CommandResult {
		if limit == 0 || more <= 0 || current+more <= int(limit) {
			return nil
		}
		res := limited(why, uint64(current), limit, what+" of tenant "+q.GetTenant())
		res.Tenant, res.Additional = q.GetTenant(), uint64(more)
		return res
	}
	streams, shards := s.QuotaUse(q)
	if res := check(pb.Refusal_REFUSAL_TENANT_STREAMS, "streams", streams, moreStreams, q.GetStreams()); res != nil {
		return res
	}
	return check(pb.Refusal_REFUSAL_TENANT_SHARDS, "shards", shards, moreShards, q.GetShards())
}
