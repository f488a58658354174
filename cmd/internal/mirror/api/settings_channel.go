package api

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/cmd/internal/sdk"
	"shardstream/metadata"
)

// This file copies the channels of a mirror's source. The copies are standbys, which start at the promotion.

func init() {
	standbyCopiers[metadata.KindChannel] = standbyCopier{create: (*SettingsCopy).createChannel, update: (*SettingsCopy).updateChannel}
}

func (c *SettingsCopy) updateChannel(ctx context.Context, p definition.Pair) error {
	var channel *sdk.Channel
	err := sdk.Await(ctx, "the channel is still CREATING", func() (done bool, err error) {
		channel, err = sdk.FindChannel(ctx, c.Mirror.Client, *c.arnOf(p.Local))
		if err != nil || channel.ChannelStatus != types.ChannelStatusCreating {
			return true, err
		}
		c.noteUnchecked(channel)
		return false, nil
	})
	if err != nil {
		return err
	}
	return channel.Update(ctx, channelUpdate(p.Source.Channel, p.Local.Channel))
}

// reportOtherSchema tells the operator how to copy a channel's schema, whose file only they can copy.
func (c *SettingsCopy) reportOtherSchema(p definition.Pair, title string) {
	_, name, _ := strings.Cut(p.Source.Channel.Output.Schema, ":schema/")
	c.fail("cannot copy %s: give this site's gateways the source's version of %s.json, and run 'shardstream channel update %s --schema %s'",
		title, name, p.Local.Name, name)
}

// createChannel deletes the new channel if it fails its initial check, so that it does not pass for a standby.
func (c *SettingsCopy) createChannel(ctx context.Context, r definition.Resource) error {
	channel, err := sdk.CreateChannel(ctx, c.Mirror.Client, sdk.ChannelInput(r, c.streamARN()), true, c.noteUnchecked)
	if err != nil {
		return err
	}
	if channel.ChannelStatus == types.ChannelStatusFailed {
		err := fmt.Errorf("%s (to give it another destination, use 'shardstream channel create --standby')", aws.ToString(channel.ChannelStatusReason))
		return errors.Join(err, channel.Delete(ctx))
	}
	if r.Channel.Destination.Table != "" {
		c.warn("has %s with the same Iceberg table name as the source: if the sites share a catalog, recreate it with its own table", r.Title())
	}
	return nil
}

func (c *SettingsCopy) noteUnchecked(channel *sdk.Channel) {
	c.Mirror.WaitsFor("the destination of channel " + *channel.ChannelName + " has not passed its check")
}

// channelUpdate returns the request that gives a channel the freshness and the logging of another one.
func channelUpdate(source, local definition.Channel) *kinesis.UpdateChannelInput {
	logs := types.CloudWatchLogsUpdateInput(*sdk.ChannelLogs(source.Logging))
	in := &kinesis.UpdateChannelInput{LoggingConfiguration: &types.ChannelLoggingUpdateInput{CloudWatchLogs: &logs}}
	freshness := new(int32(source.FreshnessSeconds))
	if local.Destination.Table == "" {
		in.S3DestinationConfiguration = &types.S3DestinationUpdateInput{DataFreshnessInSeconds: freshness}
	} else {
		in.S3TablesDestinationConfiguration = &types.S3TablesDestinationUpdateInput{DataFreshnessInSeconds: freshness}
	}
	return in
}
