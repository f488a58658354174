package sdk

import (
	"context"
	"crypto/tls"
	"net/http"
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
	// The endpoint's clock counts, but it tells only whole seconds.
	now := time.Now()
	if date, ok := middleware.GetServerTime(out.ResultMetadata); ok && now.Sub(date).Abs() > 2*time.Second {
		now = date
	}
	return Trim(ctx, client, name, 0, now.Add(time.Millisecond))
}
