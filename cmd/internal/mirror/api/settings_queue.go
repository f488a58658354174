package api

import (
	"context"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/cmd/internal/sdk"
	"shardstream/metadata"
)

// This file copies the queues of a mirror's source. The copies are standbys, which start at the promotion.

func init() {
	standbyCopiers[metadata.KindQueue] = standbyCopier{create: (*SettingsCopy).createQueue, update: (*SettingsCopy).updateQueue}
}

// createQueue creates the queue as a standby, which the last argument of sdk.CreateQueue asks for.
func (c *SettingsCopy) createQueue(ctx context.Context, r definition.Resource) error {
	_, err := sdk.CreateQueue(ctx, c.Mirror.Client, &kinesis.CreateQueueInput{
		QueueName: &r.Name, Tags: r.Tags, QueueAttributes: sdk.QueueAttributes(r.Queue),
		StreamConfigurationList: []types.QueueStreamConfiguration{{StreamARN: c.streamARN()}},
	}, true)
	return err
}

func (c *SettingsCopy) updateQueue(ctx context.Context, p definition.Pair) error {
	in := &kinesis.UpdateQueueInput{QueueARN: c.arnOf(p.Local), QueueAttributes: sdk.QueueAttributes(p.Source.Queue)}
	_, err := sdk.Call(ctx, c.Mirror.Client.UpdateQueue, in)
	return err
}
