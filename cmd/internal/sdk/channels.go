package sdk

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin/lag"
	"shardstream/internal/text"
	"shardstream/internal/wait"
)

// deliveredPoll keeps a wait below AWS's rate of five calls per second.
const deliveredPoll = 250 * time.Millisecond

// Channel is a channel with its last known description.
type Channel struct {
	types.ChannelDescription
	Progress *lag.Channel // nil unless the endpoint is Shardstream
	client   *kinesis.Client
}

// ListChannels returns all channels of the account in the client's region.
func ListChannels(ctx context.Context, client *kinesis.Client) (all []types.ChannelSummary, err error) {
	var in kinesis.ListChannelsInput
	for {
		out, err := Call(ctx, client.ListChannels, &in)
		if err != nil {
			return nil, err
		}
		all = append(all, out.ChannelSummaries...)
		in.NextToken = out.NextToken
		if in.NextToken == nil {
			return all, nil
		}
	}
}

// FindChannel returns the channel with a name or an ARN.
func FindChannel(ctx context.Context, client *kinesis.Client, name string) (*Channel, error) {
	found, err := findARN("channel", name, func() ([]types.ChannelSummary, error) { return ListChannels(ctx, client) },
		func(s types.ChannelSummary) (_, _ *string) { return s.ChannelName, s.ChannelARN })
	if err != nil {
		return nil, err
	}
	c := &Channel{ChannelDescription: types.ChannelDescription{ChannelARN: found}, client: client}
	return c, c.describe(ctx)
}

func (c *Channel) describe(ctx context.Context) error {
	var fields struct{ ShardstreamProgress *lag.Channel }
	out, err := callExtended(ctx, c.client.DescribeChannel, &kinesis.DescribeChannelInput{ChannelARN: c.ChannelARN}, "Shardstream-Progress", "true", &fields)
	if err == nil {
		c.ChannelDescription, c.Progress = *out.ChannelDescription, fields.ShardstreamProgress
	}
	return err
}

// CreateChannel creates a channel, and waits until it is no longer CREATING. It calls waiting after each look
// at a channel that is still CREATING.
func CreateChannel(ctx context.Context, client *kinesis.Client, in *kinesis.CreateChannelInput, standby bool, waiting func(*Channel)) (*Channel, error) {
	out, err := Call(ctx, client.CreateChannel, in, kinesis.WithAPIOptions(markStandby(standby)))
	if err != nil {
		return nil, err
	}
	c := &Channel{ChannelDescription: *out.ChannelDescription, client: client}
	return c, c.awaitEnd(ctx, types.ChannelStatusCreating, waiting)
}

// Update changes the channel, and waits until it is no longer UPDATING.
func (c *Channel) Update(ctx context.Context, in *kinesis.UpdateChannelInput) error {
	in.ChannelARN = c.ChannelARN
	if _, err := Call(ctx, c.client.UpdateChannel, in); err != nil {
		return err
	}
	return c.awaitEnd(ctx, types.ChannelStatusUpdating, func(*Channel) {})
}

// UpdateSchema is like Update, and also moves the channel to the schema with an ARN.
func (c *Channel) UpdateSchema(ctx context.Context, in *kinesis.UpdateChannelInput, schemaARN string) error {
	in.ChannelARN = c.ChannelARN
	var fields struct{ ShardstreamSchemaVersion uint32 }
	if _, err := callExtended(ctx, c.client.UpdateChannel, in, "Shardstream-Schema", schemaARN, &fields); err != nil {
		return err
	}
	if fields.ShardstreamSchemaVersion == 0 {
		return fmt.Errorf("channel %s keeps its schema, because the endpoint can't change one: that needs gateways of Shardstream 2.0.0 or later", *c.ChannelName)
	}
	return c.awaitEnd(ctx, types.ChannelStatusUpdating, func(*Channel) {})
}

func (c *Channel) awaitEnd(ctx context.Context, status types.ChannelStatus, waiting func(*Channel)) error {
	return Await(ctx, "the channel is still "+string(status), func() (bool, error) {
		if err := c.describe(ctx); err != nil || c.ChannelStatus != status {
			return true, err
		}
		waiting(c)
		return false, nil
	})
}

// Delete deletes the channel and waits until it is gone.
func (c *Channel) Delete(ctx context.Context) error {
	if _, err := Call(ctx, c.client.DeleteChannel, &kinesis.DeleteChannelInput{ChannelARN: c.ChannelARN}); err != nil {
		return err
	}
	return awaitGone(ctx, "channel", c.describe)
}

// checkDelivers returns an error if a wait for the channel's deliveries can't succeed.
func (c *Channel) checkDelivers() error {
	switch {
	case c.Progress == nil:
		return errors.New("the endpoint does not report a channel's progress: only Shardstream does")
	case c.Progress.Standby:
		return fmt.Errorf("channel %s is a standby, so it delivers nothing until its mirror is promoted", *c.ChannelName)
	case c.Progress.WaitsAfterRestore:
		return fmt.Errorf("channel %s waits after a restore: %s", *c.ChannelName, lag.ResumeAdvice)
	case c.ChannelStatus == types.ChannelStatusFailed:
		return fmt.Errorf("channel %s has failed: %s", *c.ChannelName, text.Printable([]byte(aws.ToString(c.ChannelStatusReason))))
	}
	return nil
}

// AwaitDelivered waits until the channel has finished all records that were put before its last description.
func (c *Channel) AwaitDelivered(ctx context.Context) error {
	var targets backlog
	return c.awaitProgress(ctx, func() bool {
		targets = targets.left(c.Progress.Shards)
		return len(targets) == 0
	})
}

// awaitProgress describes the channel until isDone reports true. It keeps waiting while the endpoint is down.
func (c *Channel) awaitProgress(ctx context.Context, isDone func() bool) error {
	for {
		if err := c.checkDelivers(); err != nil || isDone() {
			return err
		}
		if err := wait.For(ctx, deliveredPoll); err != nil {
			return err
		}
		if err := c.describe(ctx); IsPermanent(err) {
			return err
		}
	}
}

// A backlog has the shards that AwaitDelivered still waits for, each as it was first reported. The End in that report is the
// shard's target, so records that are put later do not prolong the wait. The backlog is nil before the first report.
type backlog map[uint32]lag.ChannelShard

// left returns the shards of b that have not reached their targets in a newer report. A report lists only shards with
// undelivered records or a problem, so a shard that it lacks is done. A shard that was unreadable has no target yet, and gets
// the End of its first readable report.
func (b backlog) left(report []lag.ChannelShard) backlog {
	left := make(backlog)
	for _, now := range report {
		first, listed := b[now.Number]
		switch {
		case b == nil, listed && first.Problem != "":
			left[now.Number] = now
		case listed && now.Next < first.End:
			left[now.Number] = first
		}
	}
	return left
}

// Redeliver starts a redelivery of the channel's dead letters, and waits until it has ended. It returns the records
// that were delivered meanwhile. If a redelivery is running, Redeliver lets it end first, because that one may have
// passed some dead letters before their cause was fixed.
func (c *Channel) Redeliver(ctx context.Context) (records uint64, err error) {
	if err := c.checkDelivers(); err != nil {
		return 0, err
	}
	hasEnded := func() bool { return c.Progress.Redelivery != nil && !c.Progress.Redelivery.Running }
	if r := c.Progress.Redelivery; r != nil && r.Running {
		if err := c.awaitProgress(ctx, hasEnded); err != nil {
			return 0, err
		}
		records = c.Progress.Redelivery.Records
	}
	in := &kinesis.UpdateChannelInput{ChannelARN: c.ChannelARN}
	if _, err := callExtended(ctx, c.client.UpdateChannel, in, "Shardstream-Redeliver", "true", new(struct{})); err != nil {
		return 0, err
	}
	c.Progress.Redelivery = nil // it describes the previous redelivery
	if err := c.awaitProgress(ctx, hasEnded); err != nil {
		return 0, err
	}
	return records + c.Progress.Redelivery.Records, nil
}
