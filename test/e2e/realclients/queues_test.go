package realclients

import (
	"context"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/proctest"
)

// TestQueues runs the same steps with each SDK. These SDKs have their own installations, so that the
// other tests keep versions from before queues.
func TestQueues(t *testing.T) {
	const exercised = "all 12 operations of queues: binary data, counts, times, dead letters, failed entries"
	withStream := func(t *testing.T, f func(*server, []string)) {
		plainAndTLS(t, func(s *server, env []string) {
			proctest.CreateOnDemand(t, s.client(t), "jobs")
			f(s, env)
		}, "--transition-delay", "0")
	}
	t.Run("boto3", func(t *testing.T) {
		r := trial(t, "boto3", "JSON, HTTP/1.1, plain and TLS", exercised)
		venv := proctest.Repository(".cache", "venv")
		if _, err := os.Stat(venv + "/queues"); err != nil {
			r.unavailable(t, "boto3 is not installed; make clients installs it")
		}
		r.version = pythonVersion("queues", "boto3")(t)
		withStream(t, func(_ *server, env []string) {
			launch(t, "script", append(env, "PYTHONPATH="+venv+"/queues"), nil, venv+"/bin/python", proctest.Repository("test/clients/queues/check.py")).await(t)
		})
	})
	t.Run("JavaScript", func(t *testing.T) {
		r := trial(t, "JavaScript SDK v3", "JSON, HTTP/2, plain (h2c) and TLS", exercised)
		r.needs(t, "queues-js")
		r.version = packageVersion("queues", "@aws-sdk/client-kinesis")(t)
		withStream(t, func(_ *server, env []string) {
			launch(t, "script", env, nil, "node", proctest.Repository("test/clients/queues/check.mjs")).await(t)
		})
	})
	for client, wire := range map[string]string{"sync": "CBOR, HTTP/1.1, plain and TLS", "async": "CBOR, HTTP/2, plain (h2c) and TLS"} {
		t.Run("Java-"+client, func(t *testing.T) {
			r := trial(t, "Java SDK v2, "+client, wire, exercised)
			r.needs(t, "queues-java")
			r.version = jarVersion(t, "queues", "kinesis")
			withStream(t, func(s *server, env []string) {
				var options []string
				if s.trust != "" {
					options = proctest.TrustStore(t, s.trust)
				}
				launch(t, "java", env, nil, append(proctest.Java("queues", "Queues", options...), client)...).await(t)
			})
		})
	}
	t.Run("Go", func(t *testing.T) {
		r := trial(t, "Go SDK v2", "JSON, HTTP/1.1, and HTTP/2 with TLS", exercised)
		r.version = versionIn("go.mod", "github.com/aws/aws-sdk-go-v2/service/kinesis ")(t)
		withStream(t, func(s *server, _ []string) { queuesInGo(t, s.client(t)) })
	})
}

func queuesInGo(t *testing.T, c *kinesis.Client) {
	data, zero := []byte{0, 1, 128, 255}, new(int32(0))
	stream := proctest.AwaitActive(t, c, "jobs").StreamARN
	arn := call(t, c.CreateQueue, &kinesis.CreateQueueInput{
		QueueName: new("q"), StreamConfigurationList: []types.QueueStreamConfiguration{{StreamARN: stream}},
	}).QueueDescription.QueueARN
	handle := func(records []types.QueueRecord, count int32) *string {
		r := one(t, records)
		if !slices.Equal(r.Data, data) || *r.PartitionKey != "k" || *r.ReceiveCount != count ||
			time.Since(*r.ApproximateArrivalTimestamp).Abs() > time.Hour || time.Since(*r.FirstReceiveTimestamp).Abs() > time.Hour {
			t.Errorf("received %+v with count %d, want count %d", r, *r.ReceiveCount, count)
		}
		return r.ReceiptHandle
	}
	receive := func(wait int32) []types.QueueRecord {
		return call(t, c.ReceiveQueueRecords, &kinesis.ReceiveQueueRecordsInput{QueueARN: arn, WaitTimeSeconds: &wait}).QueueRecords
	}
	receiveDead := func(count int32) *string {
		return handle(call(t, c.ReceiveDeadLetterQueueRecords, &kinesis.ReceiveDeadLetterQueueRecordsInput{QueueARN: arn}).QueueRecords, count)
	}
	makeDeadLetter := func() *string {
		call(t, c.PutRecord, &kinesis.PutRecordInput{StreamARN: stream, PartitionKey: new("k"), Data: data})
		one(t, call(t, c.UpdateQueueRecordsVisibility, &kinesis.UpdateQueueRecordsVisibilityInput{
			QueueARN: arn, Entries: []types.UpdateQueueRecordsVisibilityRequestEntry{{ReceiptHandle: handle(receive(20), 1), VisibilityTimeoutSeconds: zero}},
		}).Successful)
		if len(receive(1)) > 0 {
			t.Error("a record came more often than MaxReceiveCount")
		}
		return receiveDead(2)
	}

	call(t, c.UpdateQueue, &kinesis.UpdateQueueInput{QueueARN: arn, QueueAttributes: &types.QueueAttributes{
		VisibilityTimeoutSeconds: new(int32(600)),
		DeadLetterConfiguration:  &types.DeadLetterConfiguration{TargetType: types.TargetTypeBuiltIn, MaxReceiveCount: new(int32(1))},
	}})
	listed := one(t, call(t, c.ListQueues, &kinesis.ListQueuesInput{}).QueueSummaries)
	q := call(t, c.DescribeQueue, &kinesis.DescribeQueueInput{QueueARN: listed.QueueARN}).QueueDescription
	if got := *q.QueueAttributes.VisibilityTimeoutSeconds; got != 600 {
		t.Errorf("the visibility timeout is %d s, want 600", got)
	}

	one(t, call(t, c.UpdateDeadLetterQueueRecordsVisibility, &kinesis.UpdateDeadLetterQueueRecordsVisibilityInput{
		QueueARN: arn, Entries: []types.UpdateDeadLetterQueueRecordsVisibilityRequestEntry{{ReceiptHandle: makeDeadLetter(), VisibilityTimeoutSeconds: zero}},
	}).Successful)
	one(t, call(t, c.RestoreDeadLetterQueueRecords, &kinesis.RestoreDeadLetterQueueRecordsInput{
		QueueARN: arn, Entries: []types.RestoreDeadLetterQueueRecordsRequestEntry{{ReceiptHandle: receiveDead(3)}},
	}).Successful)
	mixed := call(t, c.AcknowledgeQueueRecords, &kinesis.AcknowledgeQueueRecordsInput{
		QueueARN: arn, Entries: []types.AcknowledgeQueueRecordsRequestEntry{{ReceiptHandle: handle(receive(20), 1)}, {ReceiptHandle: new("bad")}},
	})
	one(t, mixed.Successful)
	if code := *one(t, mixed.Failed).ErrorCode; code != "InvalidArgumentException" {
		t.Errorf("a bad handle: %s", code)
	}
	one(t, call(t, c.AcknowledgeDeadLetterQueueRecords, &kinesis.AcknowledgeDeadLetterQueueRecordsInput{
		QueueARN: arn, Entries: []types.AcknowledgeDeadLetterQueueRecordsRequestEntry{{ReceiptHandle: makeDeadLetter()}},
	}).Successful)

	call(t, c.DeleteQueue, &kinesis.DeleteQueueInput{QueueARN: arn})
	if _, err := c.ReceiveQueueRecords(t.Context(), &kinesis.ReceiveQueueRecordsInput{QueueARN: arn}); proctest.Code(err) != "ResourceNotFoundException" {
		t.Errorf("a receive from the deleted queue: %v", err)
	}
}

// call runs an operation that must succeed.
func call[In, Out any](t *testing.T, operation func(context.Context, In, ...func(*kinesis.Options)) (Out, error), in In) Out {
	t.Helper()
	out, err := operation(t.Context(), in)
	must(t, err)
	return out
}

// one returns the only entry of a list.
func one[T any](t *testing.T, list []T) T {
	t.Helper()
	if len(list) != 1 {
		t.Fatalf("want one entry: %+v", list)
	}
	return list[0]
}
