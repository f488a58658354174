package lag

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/leasestore"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// PrepareLeases removes the owners from the items of a source's table, so that workers take the leases at once. It fails
// if the items name several streams, or if a checkpoint is older than its shard. created returns 0 for an unknown shard.
func PrepareLeases(t *pb.Table, items []*pb.Item, created func(shard uint32) int64) error {
	l := layoutOf(t)
	if l == nil {
		return nil
	}
	streamName := ""
	for _, item := range items {
		encoded, _ := proto.Marshal(item) // parsed items always encode
		from, leases := l.parse(t.Name, encoded)
		if streamName = cmp.Or(streamName, from.streamName); from.streamName != "" && from.streamName != streamName {
			return errors.New("its items name several streams, and a mirror copies the checkpoints of one")
		}
		for _, lease := range leases {
			if second := created(lease.shard); lease.hasSequence() && lease.sequence.Created < second {
				return fmt.Errorf("its checkpoint for %s belongs to another stream", stream.ShardName(lease.shard))
			}
		}
		l.disown(item)
		for _, shard := range leasestore.Get(item, "shards").GetMap().GetAttributes() { // of lifion
			if nested := shard.Value.GetMap(); nested != nil && l.kind == Lifion {
				l.disown(nested)
			}
		}
	}
	return nil
}

// disown also removes checkpointOwner, with which KCL 3 waits for the previous owner's handover.
func (l *layout) disown(item *pb.Item) {
	item.Attributes = slices.DeleteFunc(item.Attributes, func(a *pb.Attribute) bool {
		return a.Name == l.owner || l.kind == KCL && a.Name == "checkpointOwner"
	})
}
