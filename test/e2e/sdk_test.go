package e2e

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/plainbody"
	"shardstream/test/harness/proctest"
)

// client returns a client of the Go SDK, as an application would create it.
func client(endpoint string, options ...func(*kinesis.Options)) *kinesis.Client {
	return kinesis.New(kinesis.Options{
		Region:       "us-east-1",
		BaseEndpoint: aws.String(endpoint),
		Credentials:  credentials.NewStaticCredentialsProvider("dev", "s", ""),
	}, options...)
}

// once turns off the SDK's retries, and avoids the bug that they hide.
func once(o *kinesis.Options) {
	o.Retryer, o.HTTPClient = aws.NopRetryer{}, plainbody.Client(o.HTTPClient)
}

// TestGoSDK creates, uses and deletes a stream like a Go application.
func TestGoSDK(t *testing.T) {
	n := start(t, "--ephemeral", "--transition-delay", "0s")
	c := client(n.endpoint)
	ctx := t.Context()
	const name = "go-sdk"
	proctest.CreateStream(t, c, name, 3)

	_, err := c.CreateStream(ctx, &kinesis.CreateStreamInput{StreamName: aws.String(name), ShardCount: aws.Int32(1)})
	var inUse *types.ResourceInUseException
	if !errors.As(err, &inUse) {
		t.Errorf("a second CreateStream: %v, want ResourceInUseException", err)
	}

	before := time.Now().Add(-time.Second)
	h := history.New()
	var entries []types.PutRecordsRequestEntry
	for i := range 100 {
		key, value := fmt.Sprintf("key-%d", i%10), fmt.Sprintf("value-%d", i)
		h.Attempt(key, value)
		entries = append(entries, types.PutRecordsRequestEntry{Data: []byte(value), PartitionKey: &key})
	}
	put, err := c.PutRecords(ctx, &kinesis.PutRecordsInput{StreamName: aws.String(name), Records: entries})
	if err != nil || *put.FailedRecordCount != 0 {
		t.Fatalf("PutRecords: %v, %+v", err, put)
	}
	for i, r := range put.Records {
		h.Acknowledged(string(entries[i].Data), history.Place{ShardID: *r.ShardId, SequenceNumber: *r.SequenceNumber})
	}
	one, err := c.PutRecord(ctx, &kinesis.PutRecordInput{
		StreamName: aws.String(name), Data: []byte("routed"), PartitionKey: aws.String("x"), ExplicitHashKey: aws.String("0"),
	})
	must(t, err)
	if *one.ShardId != "shardId-000000000000" {
		t.Errorf("hash key 0 went to %s", *one.ShardId)
	}
	h.Attempt("x", "routed")
	h.Acknowledged("routed", history.Place{ShardID: *one.ShardId, SequenceNumber: *one.SequenceNumber})

	reads := history.MustReadAll(t, c, name)
	if len(reads) != 101 {
		t.Errorf("%d records read, want 101", len(reads))
	}
	history.Report(t, name, h.Check(reads))

	it, err := c.GetShardIterator(ctx, &kinesis.GetShardIteratorInput{
		StreamName: aws.String(name), ShardId: one.ShardId, ShardIteratorType: types.ShardIteratorTypeAtSequenceNumber,
		StartingSequenceNumber: one.SequenceNumber,
	})
	must(t, err)
	got, err := c.GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: it.ShardIterator})
	if err != nil || len(got.Records) != 1 || string(got.Records[0].Data) != "routed" {
		t.Fatalf("at the sequence number: %v, %+v", err, got)
	}
	if at := *got.Records[0].ApproximateArrivalTimestamp; at.Before(before) || at.After(time.Now().Add(time.Second)) {
		t.Errorf("arrival %s", at)
	}

	_, err = c.PutRecord(ctx, &kinesis.PutRecordInput{StreamName: aws.String("absent"), Data: []byte("x"), PartitionKey: aws.String("x")})
	var notFound *types.ResourceNotFoundException
	if !errors.As(err, &notFound) {
		t.Errorf("a put to a missing stream: %v, want ResourceNotFoundException", err)
	}

	deleteStream(t, c, &kinesis.DeleteStreamInput{StreamName: aws.String(name)})
}

// deleteStream deletes a stream and waits until it is gone.
func deleteStream(t *testing.T, c *kinesis.Client, in *kinesis.DeleteStreamInput) {
	t.Helper()
	if _, err := c.DeleteStream(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	proctest.Eventually(t, func() error {
		_, err := c.DescribeStreamSummary(t.Context(), &kinesis.DescribeStreamSummaryInput{StreamName: in.StreamName})
		if !errors.As(err, new(*types.ResourceNotFoundException)) {
			return fmt.Errorf("after DeleteStream: %v", err)
		}
		return nil
	})
}
