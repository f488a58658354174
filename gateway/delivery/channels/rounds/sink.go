package rounds

import (
	"cmp"
	"context"
	"fmt"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/iceberg"
	"shardstream/gateway/delivery/channels/keys"
	"shardstream/gateway/delivery/channels/objects"
	"shardstream/internal/bucket"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// sink returns a channel's sink, which writes its records to a bucket or a table, and the writer of its dead letters. Both
// use the channel's delivery role as the operator has configured it now (D9).
func (r *runner) sink(m *metadata.View, v *metadata.Stream, c *pb.Channel) (_ delivery.Sink, letters objects.Letters, err error) {
	role, err := r.Destinations().Role(c.Settings)
	if err != nil {
		return nil, letters, fmt.Errorf("%s: %w", c.Settings.RoleArn, err)
	}
	namer := keys.Namer{
		Cluster: m.Cluster.GetId(), Stream: v.Name, Channel: c,
		Version: cmp.Or(c.Round.GetKeyVersion(), keys.Version), Redelivery: c.Round.GetRedelivery(),
	}
	letters = objects.Letters{
		Keys:          namer,
		OriginCluster: m.Cluster.GetOriginId(),
		StreamARN:     v.ARN(r.Region, m.Cluster.GetAccountId()),
		Bucket:        objects.Bucket{Memory: &r.store},
		CreatedSecond: func(shard uint32) int64 { return metadata.CreatedSecond(v.Shard(shard)) },
	}
	target := c.Settings.GetObjects().GetBucket()
	dead := cmp.Or(c.Settings.DeadLetters, target)
	if letters.Bucket.Store, err = role.Bucket(dead.GetName(), dead.GetOwner()); err != nil {
		return nil, letters, err
	}
	if target == nil { // the destination is a table
		s, err := iceberg.New(iceberg.Config{
			Channel: c, Stream: v.Name, DeadLetters: letters.Write, TestName: r.store.TestName(),
			Catalog: role.Catalog(c.Settings.GetTable()),
			Bucket:  func(_ context.Context, name string) (bucket.Store, error) { return role.Bucket(name, "") },
		})
		return s, letters, err
	}
	store, err := role.Bucket(target.GetName(), target.GetOwner())
	return objects.Sink{Keys: letters.Keys, Bucket: objects.Bucket{Store: store, Memory: &r.store}, DeadLetters: letters.Write}, letters, err
}
