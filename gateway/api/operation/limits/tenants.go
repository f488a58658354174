package limits

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/gateway/access/quota"
	"shardstream/gateway/api/operation/metering"
	"shardstream/gateway/cluster/leaders"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// pausePerShard lengthens the pause between two measurements of stored bytes, so that their cost
	// per second is bounded. 100,000 shards add 5 s.
	pausePerShard = 50 * time.Microsecond
	// tenantsTimeout limits each call of Follow to a broker.
	tenantsTimeout = 2 * time.Second
)

// Follow keeps the metadata's quotas equal to those of the credentials file, and measures what
// the tenants' streams use. It runs until ctx ends. Without quotas it calls no broker.
func (q *Quotas) Follow(ctx context.Context) {
	if q.cfg.Credentials == nil {
		return
	}
	if _, err := q.cfg.Metacache.Await(ctx, func(m *metadata.View) bool { return m.Cluster != nil }); err != nil {
		return
	}
	var sizes metering.Sizes
	for failing := false; ; {
		shards, err := q.measureTenants(ctx, &sizes)
		publishing, cancel := context.WithTimeout(ctx, tenantsTimeout)
		err = errors.Join(err, q.publishQuotas(publishing))
		cancel()
		if err != nil && !failing && ctx.Err() == nil {
			q.cfg.Log.Warn("cannot update the tenants' quotas or their use; the gateway tries again", "error", err)
		}
		failing = err != nil
		if wait.For(ctx, q.cfg.Interval+time.Duration(shards)*pausePerShard) != nil {
			return
		}
	}
}

// publishQuotas stores the quotas of streams and shards in the metadata, unless it has them.
func (q *Quotas) publishQuotas(ctx context.Context) error {
	set := &pb.SetQuotas{}
	for _, t := range q.tenants().ByName {
		if t.LimitsShards() {
			set.Quotas = append(set.Quotas, &pb.Quota{
				Tenant: t.Name, Patterns: t.Patterns, Streams: uint32(t.Limits[quota.Streams]), Shards: uint32(t.Limits[quota.Shards]),
			})
		}
	}
	slices.SortFunc(set.Quotas, func(a, b *pb.Quota) int { return cmp.Compare(a.Tenant, b.Tenant) })
	m := q.cfg.Metacache.Load()
	if proto.Equal(set, &pb.SetQuotas{Quotas: m.Cluster.GetQuotas()}) {
		return nil
	}
	r, err := q.cfg.Metacache.Propose(ctx, &pb.Command{Op: &pb.Command_SetQuotas{SetQuotas: set}})
	if r.GetError() != pb.ErrorKind_ERROR_KIND_NONE {
		err = leaders.ResultError(r.Error, r.Detail)
	}
	if err != nil {
		return err
	}
	q.cfg.Log.Info("stored the tenants' quotas in the cluster; if this line repeats, give all gateways the same tenants", "tenants", len(set.Quotas))
	return nil
}

// measureTenants updates the meters with what the tenants' streams use. It returns the number of
// shards whose size it asked for.
func (q *Quotas) measureTenants(ctx context.Context, sizes *metering.Sizes) (shards int, err error) {
	tenants, m := q.tenants(), q.cfg.Metacache.Load()
	q.meters.Keep(tenants)
	if len(tenants.ByName) == 0 {
		return 0, nil
	}
	owned := make(map[*quota.Tenant][]*metadata.Stream)
	var limited []uint64 // the streams whose tenants have a quota of stored bytes
	for v := range m.All {
		t := tenants.Owner(v.Name)
		if t == nil || !metering.IsMetered(v) {
			continue
		}
		owned[t] = append(owned[t], v)
		if t.Limits[quota.StoredBytes] > 0 {
			limited = append(limited, v.Id)
			shards += len(v.Shards)
		}
	}
	stored, err := sizes.Measure(ctx, q.cfg.Leaders, m, limited)
	for _, t := range tenants.ByName {
		var used [quota.WriteBytes]int64 // by kind; the kinds from WriteBytes on are rates
		for _, v := range owned[t] {
			used[quota.Streams]++
			used[quota.Mappings] += int64(len(v.Mappings))
			used[quota.Shards] += int64(v.OpenShards() + len(v.Ledgers)) // each queue's ledger counts as a shard
			used[quota.RetentionHours] = max(used[quota.RetentionHours], int64(v.RetentionHours))
			used[quota.StoredBytes] += int64(stored[v.Id])
		}
		for k, n := range used {
			q.meters.Of(t.Name).Used[k].Store(n)
		}
	}
	return shards, err
}

// EachTenant calls f for each tenant of the credentials file.
func (q *Quotas) EachTenant(f func(*quota.Tenant, *quota.Meter)) {
	for _, t := range q.tenants().ByName {
		f(t, q.meters.Of(t.Name))
	}
}
