package mirrors

import (
	"context"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/delivery/mirrors/copier"
	"shardstream/gateway/delivery/outcall/source"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A mirror regularly fetches its source's inventory: the stream's consumers, with their positions as sequence numbers. This
// file gives the copier the calls with which it fetches the inventory, and converts those positions to local offsets.

// recordReads limits the concurrent calls of RecordAfter in a gateway, and so the memory of their responses.
const recordReads = 2

// inventoryConfig is copier.Config.Inventory.
func inventoryConfig(s *operation.Service, roles func() *deliveryroles.Set) *copier.InventoryConfig {
	reads := make(chan struct{}, recordReads)
	return &copier.InventoryConfig{
		Open:    func(role, name string) (copier.InventorySource, error) { return roles().Source(role, name) },
		Streams: func(ctx context.Context, role string) ([]string, error) { return streamsToCover(ctx, s, roles(), role) },
		OffsetAfter: func(ctx context.Context, id stream.ShardID, number string) (offset uint64, err error) {
			err = onShard(ctx, s, id, func(c *operation.Call, t leaders.Target) (err error) {
				offset, err = offsetAfter(c, t, number)
				return err
			})
			return offset, err
		},
		RecordAfter: func(ctx context.Context, m *pb.Mirror, n stream.SequenceNumber) (source.Page, error) {
			select {
			case reads <- struct{}{}:
				defer func() { <-reads }()
				return recordAfter(ctx, roles(), m, n)
			case <-ctx.Done():
				return source.Page{}, ctx.Err()
			}
		},
	}
}

// recordAfter reads the source's record after a sequence number. Counter 0 stands for the start of the shard.
func recordAfter(ctx context.Context, roles *deliveryroles.Set, m *pb.Mirror, n stream.SequenceNumber) (source.Page, error) {
	from, err := roles.Source(m.RoleArn, m.Source)
	if err != nil {
		return source.Page{}, err
	}
	var position source.Position
	if n.Counter > 0 {
		position = source.Position{Number: n.String(), After: true}
	}
	iterator, err := from.Iterator(ctx, n.Shard, position)
	if err != nil {
		return source.Page{}, err
	}
	return from.NextRecord(ctx, iterator)
}

// offsetAfter asks the local shard's leader for the offset that follows a sequence number.
func offsetAfter(c *operation.Call, t leaders.Target, number string) (offset uint64, _ error) {
	request := &pb.LocateRequest{
		Shard: &pb.ShardRef{StreamId: t.Stream.Id, Shard: t.Shard.Number}, Position: pb.Position_POSITION_AFTER_NUMBER, Number: number,
	}
	err := c.AtLeader(t, func(ctx context.Context, data pb.DataClient) (pb.ErrorKind, string, error) {
		r, err := data.Locate(ctx, request)
		offset = r.GetOffset()
		return r.GetError(), r.GetDetail(), err
	})
	return offset, err
}
