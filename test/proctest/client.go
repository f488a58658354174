package proctest

import (
	"errors"
	"fmt"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"github.com/aws/smithy-go"

	"shardstream/test/plainbody"
)

// Client returns a client that by default does not retry, so that tests see every gateway error.
func Client(endpoint string, http plainbody.Doer, options ...func(*kinesis.Options)) *kinesis.Client {
	return kinesis.New(kinesis.Options{
		Region:       "us-east-1",
		BaseEndpoint: &endpoint,
		Credentials:  credentials.NewStaticCredentialsProvider("dev", "dev", ""),
		Retryer:      aws.NopRetryer{},
		HTTPClient:   plainbody.Client(http),
	}, options...)
}

// CreateStream creates a stream and waits until it is ACTIVE.
func CreateStream(t *testing.T, k *kinesis.Client, name string, shards int32) {
	t.Helper()
	if _, err := k.CreateStream(t.Context(), &kinesis.CreateStreamInput{StreamName: &name, ShardCount: &shards}); err != nil {
		t.Fatal(err)
	}
	AwaitActive(t, k, name)
}

// AwaitActive waits until a stream is ACTIVE.
func AwaitActive(t *testing.T, k *kinesis.Client, name string) {
	t.Helper()
	Eventually(t, func() error {
		out, err := k.DescribeStreamSummary(t.Context(), &kinesis.DescribeStreamSummaryInput{StreamName: &name})
		if err != nil {
			return err
		}
		if status := out.StreamDescriptionSummary.StreamStatus; status != types.StreamStatusActive {
			return fmt.Errorf("stream %s is %s", name, status)
		}
		return nil
	})
}

// AwaitShards waits until a stream is ACTIVE and has this number of open shards.
func AwaitShards(t *testing.T, k *kinesis.Client, name string, shards int32) {
	t.Helper()
	Eventually(t, func() error {
		out, err := k.DescribeStreamSummary(t.Context(), &kinesis.DescribeStreamSummaryInput{StreamName: &name})
		if err != nil {
			return err
		}
		s := out.StreamDescriptionSummary
		if s.StreamStatus != types.StreamStatusActive || *s.OpenShardCount != shards {
			return fmt.Errorf("stream %s is %s with %d shards, want %d", name, s.StreamStatus, *s.OpenShardCount, shards)
		}
		return nil
	})
}

// RegisterConsumer registers a consumer and waits until it is ACTIVE.
func RegisterConsumer(t *testing.T, k *kinesis.Client, stream, name string) (arn string) {
	t.Helper()
	described, err := k.DescribeStreamSummary(t.Context(), &kinesis.DescribeStreamSummaryInput{StreamName: &stream})
	if err != nil {
		t.Fatal(err)
	}
	streamARN := described.StreamDescriptionSummary.StreamARN
	registered, err := k.RegisterStreamConsumer(t.Context(), &kinesis.RegisterStreamConsumerInput{StreamARN: streamARN, ConsumerName: &name})
	if err != nil {
		t.Fatal(err)
	}
	arn = *registered.Consumer.ConsumerARN
	Eventually(t, func() error {
		out, err := k.DescribeStreamConsumer(t.Context(), &kinesis.DescribeStreamConsumerInput{ConsumerARN: &arn})
		if err != nil {
			return err
		}
		if status := out.ConsumerDescription.ConsumerStatus; status != types.ConsumerStatusActive {
			return fmt.Errorf("the consumer is %s", status)
		}
		return nil
	})
	return arn
}

// Code returns the AWS error code of an error, "" if it has none.
func Code(err error) string {
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		return api.ErrorCode()
	}
	return ""
}
