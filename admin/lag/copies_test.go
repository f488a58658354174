package lag

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func tableWithKey(names ...string) *pb.Table {
	t := &pb.Table{Name: "app"}
	for _, name := range names {
		t.Key = append(t.Key, &pb.KeyPart{Name: name})
	}
	return t
}

// createdAtSource knows only shard 3.
func createdAtSource(shard uint32) int64 { return map[uint32]int64{3: 1}[shard] }

func TestPreparedLeasesLoseOnlyTheirOwners(t *testing.T) {
	plain := func(pairs ...any) func(...any) *pb.Item {
		return func(more ...any) *pb.Item { return item(slices.Concat(pairs, more)...) }
	}
	for name, c := range map[string]struct {
		key    []string
		with   func(checkpointAndOwner ...any) *pb.Item
		number string
		owners []any
	}{
		"KCL":      {[]string{"leaseKey"}, plain("leaseKey", shardName(3), "leaseCounter", 7), "checkpoint", []any{"leaseOwner", "w", "checkpointOwner", "v"}},
		"vmware":   {[]string{"ShardID"}, plain("ShardID", shardName(3)), "Checkpoint", []any{"AssignedTo", "w"}},
		"redpanda": {[]string{"StreamID", "ShardID"}, plain("StreamID", "orders", "ShardID", shardName(3)), "SequenceNumber", []any{"ClientID", "w"}},
		"harlow":   {[]string{"namespace", "shard_id"}, plain("namespace", "app-orders", "shard_id", shardName(3)), "sequence_number", nil},
		"lifion": {[]string{"consumerGroup", "streamName"}, func(more ...any) *pb.Item {
			return item("consumerGroup", "g", "streamName", "orders", "shards", item(shardName(3), item(more...)))
		}, "checkpoint", []any{"leaseOwner", "w"}},
	} {
		got, want := c.with(append(c.owners, c.number, after(3, 4))...), c.with(c.number, after(3, 4))
		if _, err := PrepareLeases(tableWithKey(c.key...), items(got), "orders", createdAtSource); err != nil || !proto.Equal(got, want) {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
		renewed := stream.RecordSequence(3, 2, 0, 2)
		if _, err := PrepareLeases(tableWithKey(c.key...), items(c.with(c.number, renewed)), "orders", createdAtSource); err != nil {
			t.Errorf("%s with a renewed second: %v", name, err)
		}
		_, err := PrepareLeases(tableWithKey(c.key...), items(c.with(c.number, renewed)), "orders", func(uint32) int64 { return 3 })
		if !strings.Contains(fmt.Sprint(err), "belongs to another stream") {
			t.Errorf("%s with a foreign checkpoint: %v", name, err)
		}
	}

	unknown := kcl(3, twin)
	if _, err := PrepareLeases(tableWithKey("id"), items(unknown), "orders", createdAtSource); err != nil || !proto.Equal(unknown, kcl(3, twin)) {
		t.Errorf("the table of an unknown library: got %v, %v", unknown, err)
	}
	if _, err := PrepareLeases(tableWithKey("leaseKey"), items(kcl(0, twin), kcl(3, trimHorizon)), "orders", createdAtSource); err != nil {
		t.Errorf("an expired shard and an unread one: %v", err)
	}
	ofLeft := item("leaseKey", "0:left:1:"+shardName(3), "checkpoint", after(3, 4), "leaseOwner", "w")
	got, err := PrepareLeases(tableWithKey("leaseKey"), items(ofLeft), "orders", func(uint32) int64 { return 3 })
	if err != nil || !slices.Equal(got.OtherStreams, []string{"left"}) || len(ofLeft.Attributes) != 2 {
		t.Errorf("a lease of another stream: got %v, %v", got, err)
	}
}
