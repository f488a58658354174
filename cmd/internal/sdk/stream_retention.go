package sdk

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/stream"
)

// SetRetention lengthens or shortens the retention. It decides by the last known retention, so it
// fails instead of shortening a retention that somebody has raised meanwhile.
func (s *Stream) SetRetention(ctx context.Context, hours int32) error {
	isLonger := hours > *s.RetentionPeriodHours
	switch {
	case hours == *s.RetentionPeriodHours:
		return nil
	case !stream.AWSRetentions.Contains(int64(hours)):
		return s.change(ctx, func() error { return s.putRetention(ctx, hours, isLonger) })
	case isLonger:
		return ChangeStream(ctx, s, s.client.IncreaseStreamRetentionPeriod,
			&kinesis.IncreaseStreamRetentionPeriodInput{StreamName: s.StreamName, StreamARN: s.StreamARN, RetentionPeriodHours: &hours})
	}
	return ChangeStream(ctx, s, s.client.DecreaseStreamRetentionPeriod,
		&kinesis.DecreaseStreamRetentionPeriodInput{StreamName: s.StreamName, StreamARN: s.StreamARN, RetentionPeriodHours: &hours})
}

// putRetention sets the retention through the console's API.
func (s *Stream) putRetention(ctx context.Context, hours int32, isLonger bool) error {
	action := "/decrease-retention"
	if isLonger {
		action = "/increase-retention"
	}
	route := "streams/" + url.PathEscape(*s.StreamName) + action
	if err := CallConsole(ctx, s.client, http.MethodPut, route, map[string]int32{"retentionHours": hours}, new(struct{})); err != nil {
		return fmt.Errorf("can't set a retention outside AWS's range of 24h to 365d: %w", err)
	}
	return nil
}
