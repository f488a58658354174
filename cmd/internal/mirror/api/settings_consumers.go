package api

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"github.com/aws/aws-sdk-go-v2/service/lambda"
	lambdatypes "github.com/aws/aws-sdk-go-v2/service/lambda/types"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/cmd/internal/sdk"
	"shardstream/metadata"
)

// This file has the calls that create and update a mirror's consumers from their definitions.

func (c *SettingsCopy) registerConsumer(ctx context.Context, r definition.Resource) error {
	client := c.Mirror.Client
	in := &kinesis.RegisterStreamConsumerInput{StreamARN: c.streamARN(), ConsumerName: &r.Name, Tags: r.Tags}
	registered, err := sdk.Call(ctx, client.RegisterStreamConsumer, in)
	if err != nil {
		return err
	}
	return sdk.Await(ctx, "the consumer is still CREATING", func() (bool, error) {
		out, err := sdk.Call(ctx, client.DescribeStreamConsumer, &kinesis.DescribeStreamConsumerInput{ConsumerARN: registered.Consumer.ConsumerARN})
		return err == nil && out.ConsumerDescription.ConsumerStatus != types.ConsumerStatusCreating, err
	})
}

// createStandby passes all settings in the creating call, so that no crash leaves a standby with default settings.
func (c *SettingsCopy) createStandby(ctx context.Context, r definition.Resource) error {
	switch r.Kind {
	case metadata.KindMapping:
		return c.createMapping(ctx, r)
	case metadata.KindChannel:
		return c.createChannel(ctx, r)
	case metadata.KindQueue:
		_, err := sdk.CreateQueue(ctx, c.Mirror.Client, &kinesis.CreateQueueInput{
			QueueName: &r.Name, Tags: r.Tags, QueueAttributes: sdk.QueueAttributes(r.Queue),
			StreamConfigurationList: []types.QueueStreamConfiguration{{StreamARN: c.streamARN()}},
		}, true)
		return err
	}
	return errors.New("this release does not know that kind of consumer")
}

func (c *SettingsCopy) updateStandby(ctx context.Context, p definition.Pair) error {
	client := c.Mirror.Client
	switch p.Local.Kind {
	case metadata.KindMapping:
		mapping, err := sdk.FindMapping(ctx, client, p.Local.ID)
		if err != nil {
			return err
		}
		settings := p.Source.Mapping
		if !slices.Contains(p.Copyable(), definition.FailureDestination) {
			settings.OnFailure = p.Local.Mapping.OnFailure
		}
		return mapping.Update(ctx, mappingUpdate(settings))
	case metadata.KindQueue:
		_, err := sdk.Call(ctx, client.UpdateQueue, &kinesis.UpdateQueueInput{QueueARN: c.arnOf(p.Local), QueueAttributes: sdk.QueueAttributes(p.Source.Queue)})
		return err
	}
	var channel *sdk.Channel
	err := sdk.Await(ctx, "the channel is still CREATING", func() (done bool, err error) {
		channel, err = sdk.FindChannel(ctx, client, *c.arnOf(p.Local))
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

func (c *SettingsCopy) createMapping(ctx context.Context, r definition.Resource) error {
	sourceARN := c.streamARN()
	if name := r.Mapping.Consumer; name != "" {
		consumer, found := c.Sites.Local.Find(definition.KindFanOut, name)
		if !found {
			return fmt.Errorf("the mirror has no fan-out consumer %s", name)
		}
		sourceARN = c.arnOf(consumer)
	}
	u := mappingUpdate(r.Mapping)
	_, err := sdk.CreateMapping(ctx, c.Mirror.Client, &lambda.CreateEventSourceMappingInput{
		FunctionName: &r.Mapping.Function, EventSourceArn: sourceARN, StartingPosition: lambdatypes.EventSourcePositionTrimHorizon, Tags: r.Tags,
		Enabled: u.Enabled, FilterCriteria: u.FilterCriteria, BatchSize: u.BatchSize, MaximumBatchingWindowInSeconds: u.MaximumBatchingWindowInSeconds,
		TumblingWindowInSeconds: u.TumblingWindowInSeconds, ParallelizationFactor: u.ParallelizationFactor, MetricsConfig: u.MetricsConfig,
		MaximumRetryAttempts: u.MaximumRetryAttempts, MaximumRecordAgeInSeconds: u.MaximumRecordAgeInSeconds, DestinationConfig: u.DestinationConfig,
		BisectBatchOnFunctionError: u.BisectBatchOnFunctionError, FunctionResponseTypes: u.FunctionResponseTypes,
	}, true)
	return err
}

// mappingUpdate includes empty values, because they remove a setting.
func mappingUpdate(m definition.Mapping) *lambda.UpdateEventSourceMappingInput {
	metrics := []lambdatypes.EventSourceMappingMetric{}
	for _, name := range m.Metrics {
		metrics = append(metrics, lambdatypes.EventSourceMappingMetric(name))
	}
	return &lambda.UpdateEventSourceMappingInput{
		Enabled:                        &m.Enabled,
		FilterCriteria:                 sdk.FilterCriteria(m.Filters),
		BatchSize:                      new(int32(m.BatchSize)),
		MaximumBatchingWindowInSeconds: new(int32(m.BatchWindowSeconds)),
		TumblingWindowInSeconds:        new(int32(m.TumblingWindowSeconds)),
		ParallelizationFactor:          new(int32(m.Parallel)),
		MaximumRetryAttempts:           new(int32(m.Retries)),
		MaximumRecordAgeInSeconds:      new(int32(m.MaxAgeSeconds)),
		BisectBatchOnFunctionError:     &m.Bisect,
		FunctionResponseTypes:          sdk.ResponseTypes(m.PartialFailures),
		DestinationConfig:              sdk.FailureDestination(m.OnFailure),
		MetricsConfig:                  &lambdatypes.EventSourceMappingMetricsConfig{Metrics: metrics},
	}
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
