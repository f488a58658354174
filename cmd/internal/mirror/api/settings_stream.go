package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/cmd/internal/sdk"
	"shardstream/metadata"
)

// This file has the calls that copy tags, policies, and the settings of a stream.

// arnOf returns the ARN of one of the mirror's resources.
func (c *SettingsCopy) arnOf(r definition.Resource) *string {
	return new(c.Sites.Local.ARN(r, c.Mirror.Client.Options().Region))
}

func (c *SettingsCopy) streamARN() *string {
	return c.arnOf(definition.Resource{Kind: definition.KindStream})
}

func (c *SettingsCopy) copyTags(ctx context.Context, p definition.Pair) error {
	client, arn := c.Mirror.Client, c.arnOf(p.Local)
	if p.Local.Kind == metadata.KindMapping {
		return sdk.TagMapping(ctx, client, arn, p.Source.Tags)
	}
	_, err := sdk.Call(ctx, client.TagResource, &kinesis.TagResourceInput{ResourceARN: arn, Tags: p.Source.Tags})
	return err
}

func (c *SettingsCopy) copyPolicy(ctx context.Context, p definition.Pair) error {
	_, err := sdk.Call(ctx, c.Mirror.Client.PutResourcePolicy, &kinesis.PutResourcePolicyInput{ResourceARN: c.arnOf(p.Local), Policy: &p.Source.Policy})
	return err
}

func (c *SettingsCopy) copyStreamSetting(ctx context.Context, setting string, source, local definition.Stream) error {
	switch setting {
	case definition.Encryption:
		return c.startEncryption(ctx, cmp.Or(c.KMSKey, source.KMSKey))
	case definition.SizeLimit:
		return c.copySizeLimit(ctx, source.MaxBytes)
	case definition.Protection:
		return c.Protect(ctx, c.Mirror.Name)
	case definition.Compression:
		return c.putSetting(ctx, "compression", map[string]any{"compression": cmp.Or(source.Compression, "default")})
	case definition.ShardMetrics:
		return c.copyShardMetrics(ctx, source.ShardMetrics, local.ShardMetrics)
	}
	return fmt.Errorf("no call changes the %s", setting)
}

func (c *SettingsCopy) putSetting(ctx context.Context, route string, in map[string]any) error {
	return sdk.CallConsole(ctx, c.Mirror.Client, http.MethodPut, "streams/"+url.PathEscape(c.Mirror.Name)+"/"+route, in, new(struct{}))
}

func (c *SettingsCopy) startEncryption(ctx context.Context, keyID string) error {
	s, err := sdk.FindStream(ctx, c.Mirror.Client, c.Mirror.Name)
	if err != nil {
		return err
	}
	return s.Encrypt(ctx, keyID)
}

// copySizeLimit sets the mirror's size limit, or removes it if limit is 0. A limit can delete records, so it must be the one
// that the caller could preview: see NewSizeLimit.
func (c *SettingsCopy) copySizeLimit(ctx context.Context, limit int64) error {
	if limit != 0 && limit != c.NewSizeLimit {
		return errors.New("the settings have changed since the command checked them")
	}
	return c.putSetting(ctx, "max-size", map[string]any{"maxBytes": limit})
}

func (c *SettingsCopy) copyShardMetrics(ctx context.Context, source, local []string) error {
	s, err := sdk.FindStream(ctx, c.Mirror.Client, c.Mirror.Name)
	if err != nil {
		return err
	}
	if metrics := metricsExcept(source, local); len(metrics) > 0 {
		in := &kinesis.EnableEnhancedMonitoringInput{StreamName: s.StreamName, ShardLevelMetrics: metrics}
		if err := sdk.ChangeStream(ctx, s, s.Client().EnableEnhancedMonitoring, in); err != nil {
			return err
		}
	}
	if metrics := metricsExcept(local, source); len(metrics) > 0 {
		in := &kinesis.DisableEnhancedMonitoringInput{StreamName: s.StreamName, ShardLevelMetrics: metrics}
		return sdk.ChangeStream(ctx, s, s.Client().DisableEnhancedMonitoring, in)
	}
	return nil
}

func metricsExcept(names, excluded []string) (metrics []types.MetricsName) {
	for _, name := range names {
		if !slices.Contains(excluded, name) {
			metrics = append(metrics, types.MetricsName(name))
		}
	}
	return metrics
}
