package api

import (
	"context"
	"fmt"
	"slices"

	"github.com/aws/aws-sdk-go-v2/service/lambda"
	lambdatypes "github.com/aws/aws-sdk-go-v2/service/lambda/types"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/cmd/internal/sdk"
	"shardstream/metadata"
)

// This file copies the event source mappings of a mirror's source. The copies are standbys, which start at the promotion.

func init() {
	standbyCopiers[metadata.KindMapping] = standbyCopier{create: (*SettingsCopy).createMapping, update: (*SettingsCopy).updateMapping}
}

func (c *SettingsCopy) updateMapping(ctx context.Context, p definition.Pair) error {
	mapping, err := sdk.FindMapping(ctx, c.Mirror.Client, p.Local.ID)
	if err != nil {
		return err
	}
	settings := p.Source.Mapping
	// An update sets all settings, so a failure destination that is not to be copied must keep its local value.
	if !slices.Contains(p.Copyable(), definition.FailureDestination) {
		settings.OnFailure = p.Local.Mapping.OnFailure
	}
	return mapping.Update(ctx, mappingUpdate(settings))
}

// createMapping creates the mapping as a standby, which the last argument of sdk.CreateMapping asks for.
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

// mappingUpdate returns the request that sets all of a mapping's settings. It includes empty values, because they remove a
// setting.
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
