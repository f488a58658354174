package proctest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"github.com/aws/smithy-go"

	"shardstream/test/harness/plainbody"
)

// Client returns a client that by default does not retry, so that tests see every gateway error.
func Client(endpoint string, http plainbody.Doer, options ...func(*kinesis.Options)) *kinesis.Client {
	return kinesis.New(kinesis.Options{
		Region:       "us-east-1",
		BaseEndpoint: &endpoint,
		Credentials:  credentials.NewStaticCredentialsProvider("dev", "s", ""),
		Retryer:      aws.NopRetryer{},
		HTTPClient:   plainbody.Client(http),
	}, options...)
}

// Retrying returns a copy of a client that outlasts throttles and short outages.
func Retrying(k *kinesis.Client) *kinesis.Client {
	return kinesis.New(k.Options(), func(o *kinesis.Options) {
		o.Retryer = retry.NewStandard(func(o *retry.StandardOptions) {
			o.MaxAttempts, o.MaxBackoff, o.RateLimiter = 200, 200*time.Millisecond, ratelimit.None
		})
	})
}

// CreateStream creates a stream and waits until it is ACTIVE.
func CreateStream(t testing.TB, k *kinesis.Client, name string, shards int32) {
	t.Helper()
	if _, err := k.CreateStream(t.Context(), &kinesis.CreateStreamInput{StreamName: &name, ShardCount: &shards}); err != nil {
		t.Fatal(err)
	}
	AwaitActive(t, k, name)
}

// CreateOnDemand creates an on-demand stream and waits until it is ACTIVE with four shards.
func CreateOnDemand(t *testing.T, k *kinesis.Client, name string) {
	t.Helper()
	mode := &types.StreamModeDetails{StreamMode: types.StreamModeOnDemand}
	if _, err := k.CreateStream(t.Context(), &kinesis.CreateStreamInput{StreamName: &name, StreamModeDetails: mode}); err != nil {
		t.Fatal(err)
	}
	AwaitShards(t, k, name, 4)
}

// AwaitActive waits until a stream is ACTIVE, and returns its summary.
func AwaitActive(t testing.TB, k *kinesis.Client, name string) (s *types.StreamDescriptionSummary) {
	t.Helper()
	Eventually(t, func() error {
		out, err := k.DescribeStreamSummary(t.Context(), &kinesis.DescribeStreamSummaryInput{StreamName: &name})
		if err != nil {
			return err
		}
		if s = out.StreamDescriptionSummary; s.StreamStatus != types.StreamStatusActive {
			return fmt.Errorf("stream %s is %s", name, s.StreamStatus)
		}
		return nil
	})
	return s
}

// AwaitShards waits until a stream is ACTIVE and has this number of open shards.
func AwaitShards(t *testing.T, k *kinesis.Client, name string, shards int32) {
	t.Helper()
	Eventually(t, func() error {
		if open := *AwaitActive(t, k, name).OpenShardCount; open != shards {
			return fmt.Errorf("stream %s has %d shards, want %d", name, open, shards)
		}
		return nil
	})
}

// Put puts one batch, all of whose records must succeed.
func Put(t *testing.T, k *kinesis.Client, stream string, entries ...types.PutRecordsRequestEntry) []types.PutRecordsResultEntry {
	t.Helper()
	out, err := k.PutRecords(t.Context(), &kinesis.PutRecordsInput{StreamName: &stream, Records: entries})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range out.Records {
		if r.ErrorCode != nil {
			t.Fatalf("a put to %s has failed: %s: %s", stream, *r.ErrorCode, aws.ToString(r.ErrorMessage))
		}
	}
	return out.Records
}

// Shards returns the open and the closed shards of a stream.
func Shards(t *testing.T, k *kinesis.Client, stream string) []types.Shard {
	t.Helper()
	out, err := k.ListShards(t.Context(), &kinesis.ListShardsInput{StreamName: &stream})
	if err != nil {
		t.Fatal(err)
	}
	return out.Shards
}

// Split splits a shard at a hash key and waits until the stream is ACTIVE.
func Split(t *testing.T, k *kinesis.Client, stream, shard, at string) {
	t.Helper()
	if _, err := k.SplitShard(t.Context(), &kinesis.SplitShardInput{StreamName: &stream, ShardToSplit: &shard, NewStartingHashKey: &at}); err != nil {
		t.Fatal(err)
	}
	AwaitActive(t, k, stream)
}

// Merge merges two shards and waits until the stream is ACTIVE.
func Merge(t *testing.T, k *kinesis.Client, stream, left, right string) {
	t.Helper()
	if _, err := k.MergeShards(t.Context(), &kinesis.MergeShardsInput{StreamName: &stream, ShardToMerge: &left, AdjacentShardToMerge: &right}); err != nil {
		t.Fatal(err)
	}
	AwaitActive(t, k, stream)
}

// Subscribe subscribes a consumer to the first shard of its stream.
func Subscribe(t *testing.T, k *kinesis.Client, arn string, from types.ShardIteratorType) *kinesis.SubscribeToShardEventStream {
	t.Helper()
	out, err := k.SubscribeToShard(t.Context(), &kinesis.SubscribeToShardInput{
		ConsumerARN: &arn, ShardId: new("shardId-000000000000"), StartingPosition: &types.StartingPosition{Type: from},
	})
	if err != nil {
		t.Fatal(err)
	}
	return out.GetStream()
}

// RegisterConsumer registers a consumer and waits until it is ACTIVE.
func RegisterConsumer(t *testing.T, k *kinesis.Client, stream, name string) (arn string) {
	t.Helper()
	streamARN := AwaitActive(t, k, stream).StreamARN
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
