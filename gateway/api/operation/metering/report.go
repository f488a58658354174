package metering

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"shardstream/internal/usage"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Stored returns the stored bytes of each stream, under its owner. problem says why they may be wrong, or is empty.
func (m *Meter) Stored(ctx context.Context) (_ map[usage.Key]uint64, problem string) {
	rows, problem := m.storedRows(ctx, false)
	stored := make(map[usage.Key]uint64, len(rows))
	for _, r := range rows {
		stored[usage.Key{Tenant: r.Tenant, Stream: r.Stream}] = r.StoredBytes
	}
	return stored, problem
}

func (m *Meter) storedRows(ctx context.Context, withGrowth bool) (rows []usage.Row, problem string) {
	view := m.leaders.Metacache.Load()
	var ids []uint64
	for v := range view.All {
		if !IsMetered(v) {
			continue
		}
		ids = append(ids, v.Id)
		if slices.ContainsFunc(v.Shards, metadata.IsOffline) {
			problem = "stream " + v.Name + " has a shard without a leader"
		}
	}
	sum, err := m.sizes.measure(ctx, m.leaders, view, &pb.StoredRequest{StreamIds: ids, Growth: withGrowth})
	if err != nil {
		problem = "a broker does not respond"
	}
	rows = make([]usage.Row, len(ids))
	for i, id := range ids {
		v, stored := view.Stream(id), sum.Bytes[id]
		rows[i] = usage.Row{Tenant: m.ownerOf(v.Name), Stream: v.Name, StoredBytes: stored}
		if sum.Growth != nil {
			rows[i].GrowthBytes = new(growthWithin(metadata.SizeLimit(v.Stream), stored, sum.Growth[id]))
		}
	}
	return rows, problem
}

// Report returns the usage of the whole cluster up to the cluster time nowMs.
func (m *Meter) Report(ctx context.Context, nowMs int64) (usage.Report, error) {
	totals, err := m.readTotals(ctx)
	if err != nil {
		return usage.Report{}, err
	}
	stored, problem := m.storedRows(ctx, true)
	tenants, streams := rowSet{}, rowSet{}
	add := func(r usage.Row) {
		streams.add(usage.Key{Tenant: r.Tenant, Stream: r.Stream}, r)
		tenants.add(usage.Key{Tenant: r.Tenant}, r)
	}
	for _, r := range stored {
		add(r)
	}
	for _, r := range totals.Rows {
		add(usage.Row{Tenant: r.Tenant, Stream: r.Stream, WrittenBytes: r.WrittenBytes, ReadBytes: r.ReadBytes})
	}
	return usage.Report{FromMs: nowMs - totals.PeriodMs, ToMs: nowMs, Tenants: tenants.sorted(), Streams: streams.sorted(), Problem: problem}, nil
}

// readTotals returns the totals of the broker that has counted the most bytes. The others have started later, or lack a report.
func (m *Meter) readTotals(ctx context.Context) (*pb.ReadUsageResponse, error) {
	responses, err := callBrokers(ctx, m.leaders, m.leaders.Metacache.Load(), func(ctx context.Context, _ string, data pb.DataClient) (*pb.ReadUsageResponse, error) {
		return data.ReadUsage(ctx, &pb.ReadUsageRequest{})
	})
	if len(responses) == 0 {
		return nil, stream.Errorf(stream.Unavailable, "gateway.usage", "no broker has the usage figures: %v", err)
	}
	return slices.MaxFunc(slices.Collect(maps.Values(responses)), func(a, b *pb.ReadUsageResponse) int {
		return cmp.Or(cmp.Compare(sumOf(a), sumOf(b)), cmp.Compare(a.PeriodMs, b.PeriodMs))
	}), nil
}

func sumOf(totals *pb.ReadUsageResponse) (bytes uint64) {
	for _, r := range totals.Rows {
		bytes += r.WrittenBytes + r.ReadBytes
	}
	return bytes
}

type rowSet map[usage.Key]usage.Row

func (s rowSet) add(k usage.Key, r usage.Row) {
	sum := s[k]
	sum.Tenant, sum.Stream = k.Tenant, k.Stream
	sum.Add(r)
	s[k] = sum
}

// sorted never returns nil, which JSON would show as null.
func (s rowSet) sorted() []usage.Row {
	rows := slices.AppendSeq([]usage.Row{}, maps.Values(s))
	slices.SortFunc(rows, func(a, b usage.Row) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Stream, b.Stream))
	})
	return rows
}
