package metadata

import (
	"strings"
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func TestTenantQuotaCoversEveryWayToGetShards(t *testing.T) {
	quota := func(streams, shards uint32, more ...string) *pb.Command {
		q := &pb.Quota{Tenant: "t", Patterns: append(more, "old", "t-*"), Streams: streams, Shards: shards}
		return &pb.Command{Op: &pb.Command_SetQuotas{SetQuotas: &pb.SetQuotas{Quotas: []*pb.Quota{q}}}}
	}
	const streams, shards = pb.Refusal_REFUSAL_TENANT_STREAMS, pb.Refusal_REFUSAL_TENANT_SHARDS
	w := newCluster(t, "a")
	old := w.active("old", 4, "a")
	w.must(quota(3, 10))
	w.active("older", 20, "a") // not the tenant's
	auto := w.onDemand("t-auto", 4, "a")
	w.refusesFor(stream.LimitExceeded, shards, create("t-1", 3, "a"))
	w.refusesFor(stream.LimitExceeded, shards, w.placed(count(old, 7), "a"))

	// A reshard counts with its result from its start.
	w.must(w.placed(count(old, 5), "a"))
	w.refusesFor(stream.LimitExceeded, shards, create("t-1", 2, "a"))
	one := w.active("t-1", 1, "a")
	w.refusesFor(stream.LimitExceeded, streams, create("t-2", 1, "a"))
	w.refusesFor(stream.LimitExceeded, shards, w.placed(split(one, 0, stream.HashKey{Hi: 1}), "a"))
	w.refusesFor(stream.LimitExceeded, shards, w.placed(list(auto, []uint32{0}), "a"))

	// A tenant above its quota can shrink.
	w.must(quota(3, 5))
	w.resharded(list(auto, nil, [2]uint32{0, 1}), "a")
	w.must(deleteID(old))
	w.must(create("t-2", 1, "a"))

	w.refuses(stream.LimitExceeded, quota(0, 0, strings.Repeat("x", maxQuotaBytes)))
}
