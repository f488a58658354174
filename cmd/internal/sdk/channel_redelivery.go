package sdk

import (
	"context"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/internal/wait"
)

// Redeliver starts a redelivery of the channel's dead letters, and waits until it has ended. It returns the records
// that were delivered meanwhile. If a redelivery is running, Redeliver lets it end first, because that one may have
// passed some dead letters before their cause was fixed.
func (c *Channel) Redeliver(ctx context.Context) (records uint64, err error) {
	if err := c.checkDelivers(); err != nil {
		return 0, err
	}
	if r := c.Progress.Redelivery; r != nil && r.Running {
		if records, err = c.awaitRedelivery(ctx); err != nil {
			return 0, err
		}
	}
	in := &kinesis.UpdateChannelInput{ChannelARN: c.ChannelARN}
	if _, err := callExtended(ctx, c.client.UpdateChannel, in, "Shardstream-Redeliver", "true", new(struct{})); err != nil {
		return 0, err
	}
	more, err := c.awaitRedelivery(ctx)
	return records + more, err
}

// awaitRedelivery returns the records of the last redelivery once it has ended. It keeps waiting while the endpoint is down.
func (c *Channel) awaitRedelivery(ctx context.Context) (records uint64, _ error) {
	for {
		switch err := c.describe(ctx); {
		case Permanent(CallCode(err)):
			return 0, err
		case err == nil:
			if err := c.checkDelivers(); err != nil {
				return 0, err
			}
			if r := c.Progress.Redelivery; r != nil && !r.Running {
				return r.Records, nil
			}
		}
		if err := wait.For(ctx, deliveredPoll); err != nil {
			return 0, err
		}
	}
}
