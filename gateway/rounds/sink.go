package rounds

import (
	"cmp"
	"fmt"

	"shardstream/channel"
	"shardstream/channel/keys"
	"shardstream/channel/objects"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// sink returns a channel's sink and the writer of its dead letters, by the current configuration (D9).
func (w *worker) sink(m *metadata.View, v *metadata.Stream, c *pb.Channel) (_ channel.Sink, letters objects.Letters, err error) {
	role, err := w.Destinations().Role(c.Settings)
	if err != nil {
		return nil, letters, fmt.Errorf("%s: %w", c.Settings.RoleArn, err)
	}
	letters = objects.Letters{
		Keys:          keys.Namer{Cluster: m.Cluster.GetId(), Stream: v.Name, Channel: c, Version: cmp.Or(c.Round.GetKeyVersion(), keys.Version)},
		StreamARN:     fmt.Sprintf("arn:aws:kinesis:%s:%s:stream/%s", w.Region, m.Cluster.GetAccountId(), v.Name),
		CreatedSecond: func(shard uint32) int64 { return metadata.CreatedSecond(v.Shard(shard)) },
	}
	target := c.Settings.GetObjects().GetBucket()
	dead := cmp.Or(c.Settings.DeadLetters, target)
	if letters.Bucket, err = role.Bucket(dead.GetName(), dead.GetOwner()); err != nil {
		return nil, letters, err
	}
	if target == nil {
		return nil, letters, fmt.Errorf("this release can't deliver to the table %s", c.Settings.GetTable().GetName())
	}
	store, err := role.Bucket(target.GetName(), target.GetOwner())
	return objects.Sink{Keys: letters.Keys, Bucket: store, DeadLetters: letters.Write}, letters, err
}
