package lag

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

func TestPreparedLeasesOmitWhatNewWorkersWouldWaitFor(t *testing.T) {
	lock := func(key string) *pb.Item {
		return item(key, "Leader", "ownerName", "w", "leaseDuration", "120000", "recordVersionNumber", "1")
	}
	migration := item("leaseKey", "Migration3.0", "entityType", "CLIENT_VERSION_MIGRATION")
	standalone := item("isStandalone", "")
	standalone.Attributes[0].Value = &pb.Value{Type: pb.Value_TYPE_BOOL, Truth: true}
	lifion := func(workers ...any) *pb.Item {
		return item("consumerGroup", "g", "streamName", "orders", "consumers", item(workers...))
	}
	redpanda := func(expiry string) *pb.Item {
		return item("StreamID", "orders", "ShardID", shardName(3), "ClientID", "w", "LeaseTimeout", expiry)
	}
	for name, c := range map[string]struct {
		key      []string
		in, want []*pb.Item
	}{
		"KCL 3.5":            {[]string{"leaseKey"}, items(lock("leaseKey"), item("leaseKey", "w", "entityType", "WORKER_METRIC_STATS"), migration), items(migration)},
		"KCL 3.4's leader":   {[]string{"key"}, items(lock("key")), nil},
		"KCL 3.4's workers":  {[]string{"wid"}, items(item("wid", "w", "lut", 1)), nil},
		"Spring's lock":      {[]string{"lockKey"}, items(item("lockKey", "g:orders:s", "lockOwner", "w")), nil},
		"vmware's claim":     {[]string{"ShardID"}, items(item("ShardID", shardName(3), "ClaimRequest", "w")), items(item("ShardID", shardName(3)))},
		"Redpanda's timeout": {[]string{"StreamID", "ShardID"}, items(redpanda("2100-01-01T00:00:00Z")), items(redpanda(lapsed))},
		"lifion's workers":   {[]string{"consumerGroup", "streamName"}, items(lifion("a", item("isActive", 1), "b", standalone)), items(lifion("b", standalone))},
	} {
		got, err := PrepareLeases(tableWithKey(c.key...), c.in, "orders", createdAtSource)
		if err != nil || !slices.EqualFunc(got.Items, c.want, func(a, b *pb.Item) bool { return proto.Equal(a, b) }) {
			t.Errorf("%s: got %v, %v", name, got.Items, err)
		}
	}
}
