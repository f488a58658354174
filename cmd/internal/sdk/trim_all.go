package sdk

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/url"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/internal/awsconfig"
)

// TrimAll permanently deletes the records that a stream has now. With insecure, it trusts any certificate of the endpoint.
func TrimAll(ctx context.Context, client *kinesis.Client, name string, insecure bool) error {
	if insecure {
		client = kinesis.New(client.Options(), func(o *kinesis.Options) {
			o.HTTPClient = awsconfig.HTTPClient().WithTransportOptions(func(t *http.Transport) {
				t.TLSClientConfig = &tls.Config{InsecureSkipVerify: true} //nolint:gosec // the user has asked for that
			})
		})
	}
	out, err := Call(ctx, client.DescribeStreamSummary, &kinesis.DescribeStreamSummaryInput{StreamName: &name})
	if err != nil {
		return err
	}
	// Arrival times come from the endpoint's clock, but its Date header has only whole seconds. So use the local clock, unless
	// the two clearly differ. The extra millisecond includes the records that have arrived in this one.
	now := time.Now()
	if date, ok := middleware.GetServerTime(out.ResultMetadata); ok && now.Sub(date).Abs() > 2*time.Second {
		now = date
	}
	return Trim(ctx, client, name, 0, now.Add(time.Millisecond))
}

// Trim deletes a stream's records that arrived before a time. Unless id is 0, it fails if another stream has taken the name.
func Trim(ctx context.Context, client *kinesis.Client, name string, id uint64, before time.Time) error {
	route := "streams/" + url.PathEscape(name) + "/trim"
	return CallConsole(ctx, client, http.MethodPost, route, map[string]any{"id": id, "beforeMs": before.UnixMilli()}, new(struct{}))
}
