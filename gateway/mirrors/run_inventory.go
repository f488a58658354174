package mirrors

import (
	"context"

	"shardstream/gateway/deliveryroles"
	"shardstream/gateway/leaders"
	"shardstream/gateway/mirrors/copier"
	"shardstream/gateway/operation"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// inventoryConfig is copier.Config.Inventory.
func inventoryConfig(s *operation.Service, roles func() *deliveryroles.Set) *copier.InventoryConfig {
	return &copier.InventoryConfig{
		Open:    func(role, name string) (copier.InventorySource, error) { return roles().Source(role, name) },
		Streams: func(ctx context.Context, role string) ([]string, error) { return roles().SourceStreams(ctx, role) },
		OffsetAfter: func(ctx context.Context, id stream.ShardID, number string) (offset uint64, err error) {
			err = onShard(ctx, s, id, func(c *operation.Call, t leaders.Target) (err error) {
				offset, err = offsetAfter(c, t, number)
				return err
			})
			return offset, err
		},
	}
}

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
