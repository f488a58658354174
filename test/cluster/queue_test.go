package cluster

import (
	"context"
	"fmt"
	"net/http/httptrace"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

// TestQueueLeaderKilled kills the queue leader while records are in flight and a long poll waits. The
// client does not retry. The test calls all operations of queues, and follows the backlog and the metrics.
func TestQueueLeaderKilled(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, append([]string{"--transition-delay", "0"}, patientGateway...)...)
	k, zero := c.client(), new(int32(0))
	proctest.CreateOnDemand(t, k, "jobs")
	arn := succeed(t, k.CreateQueue, &kinesis.CreateQueueInput{
		QueueName: new("q"), StreamConfigurationList: []types.QueueStreamConfiguration{{StreamARN: proctest.AwaitActive(t, k, "jobs").StreamARN}},
	}).QueueDescription.QueueARN
	succeed(t, k.UpdateQueue, &kinesis.UpdateQueueInput{QueueARN: arn, QueueAttributes: &types.QueueAttributes{
		VisibilityTimeoutSeconds: new(int32(3600)),
		DeadLetterConfiguration:  &types.DeadLetterConfiguration{TargetType: types.TargetTypeBuiltIn, MaxReceiveCount: new(int32(1))},
	}})
	// receive repeats a long poll until it has a record or fails.
	receive := func(ctx context.Context) types.QueueRecord {
		ctx, cancel := context.WithTimeout(ctx, proctest.MaxWait)
		defer cancel()
		for {
			out, err := k.ReceiveQueueRecords(ctx, &kinesis.ReceiveQueueRecordsInput{QueueARN: arn, Limit: new(int32(1)), WaitTimeSeconds: new(int32(20))})
			if err != nil {
				t.Error(err)
				return types.QueueRecord{}
			}
			if len(out.QueueRecords) > 0 {
				return out.QueueRecords[0]
			}
		}
	}
	acknowledge := func(r types.QueueRecord) {
		succeed(t, k.AcknowledgeQueueRecords, &kinesis.AcknowledgeQueueRecordsInput{
			QueueARN: arn, Entries: []types.AcknowledgeQueueRecordsRequestEntry{{ReceiptHandle: r.ReceiptHandle}},
		})
	}
	var held []types.QueueRecord
	for _, shard := range proctest.Shards(t, k, "jobs") { // four, on all nodes
		succeed(t, k.PutRecord, &kinesis.PutRecordInput{StreamName: new("jobs"), PartitionKey: new("k"), ExplicitHashKey: shard.HashKeyRange.StartingHashKey, Data: []byte("old")})
		held = append(held, receive(t.Context()))
	}
	acknowledge(held[0])
	c.awaitHealthy(t)
	awaitOutput(t, `q +ACTIVE +jobs +0 +3 +0 +[1-9]\w*s `, "queue", "list", "--endpoint", c.endpoint)

	written, wrote := context.WithCancel(t.Context())
	polled := make(chan types.QueueRecord, 1)
	go func() {
		defer close(polled)
		defer wrote()
		polled <- receive(httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { wrote() }}))
	}()
	t.Cleanup(func() { <-polled })
	<-written.Done()
	ledger := func() harness.Shard { return c.describe(t, "queue/"+path.Base(*arn))[0] }
	victim := c.Named(ledger().Leader)
	victim.Kill(t)
	succeed(t, k.PutRecord, &kinesis.PutRecordInput{StreamName: new("jobs"), PartitionKey: new("k"), Data: []byte("new")})
	if r := <-polled; string(r.Data) != "new" || *r.ReceiveCount != 1 {
		t.Fatalf("the long poll got %+v, want the first delivery of the new record", r)
	}
	awaitOutput(t, `q +ACTIVE +node-\d +0 +4 +0 +[1-9]\w*s\n`, "stream", "describe", "jobs", "--broker", c.Addresses())

	epoch := ledger().Epoch
	awaitMetrics := func(patterns ...string) {
		proctest.Eventually(t, func() error {
			got := c.queueMetrics(t, victim)
			restarted := ledger().Epoch != epoch // the controller may balance the leaders at any time
			for _, p := range patterns {
				if len(regexp.MustCompile(p+"\n").FindAllString(got, -1)) != 1 && !(restarted && strings.Contains(p, "_total")) {
					return fmt.Errorf("want %s once in\n%s", p, got)
				}
			}
			return nil
		})
	}

	// The handles of the dead leader are still valid.
	acknowledge(held[1])
	succeed(t, k.UpdateQueueRecordsVisibility, &kinesis.UpdateQueueRecordsVisibilityInput{QueueARN: arn, Entries: []types.UpdateQueueRecordsVisibilityRequestEntry{
		{ReceiptHandle: held[2].ReceiptHandle, VisibilityTimeoutSeconds: zero}, {ReceiptHandle: held[3].ReceiptHandle, VisibilityTimeoutSeconds: zero},
	}})
	var dead []types.QueueRecord
	proctest.Eventually(t, func() error {
		succeed(t, k.ReceiveQueueRecords, &kinesis.ReceiveQueueRecordsInput{QueueARN: arn, WaitTimeSeconds: new(int32(1))})
		out := succeed(t, k.ReceiveDeadLetterQueueRecords, &kinesis.ReceiveDeadLetterQueueRecordsInput{QueueARN: arn, Limit: new(int32(10))})
		if dead = append(dead, out.QueueRecords...); len(dead) != 2 {
			return fmt.Errorf("%d dead letters, want 2", len(dead))
		}
		return nil
	})
	succeed(t, k.UpdateDeadLetterQueueRecordsVisibility, &kinesis.UpdateDeadLetterQueueRecordsVisibilityInput{
		QueueARN: arn, Entries: []types.UpdateDeadLetterQueueRecordsVisibilityRequestEntry{{ReceiptHandle: dead[0].ReceiptHandle, VisibilityTimeoutSeconds: zero}},
	})
	awaitOutput(t, `0 visible, 1 in flight, 2 dead letters`, "queue", "describe", "q", "--endpoint", c.endpoint)
	awaitMetrics("visible_records/dead 1", "in_flight_records/dead 1", "visible_records/records 0", "in_flight_records/records 1")
	succeed(t, k.AcknowledgeDeadLetterQueueRecords, &kinesis.AcknowledgeDeadLetterQueueRecordsInput{
		QueueARN: arn, Entries: []types.AcknowledgeDeadLetterQueueRecordsRequestEntry{{ReceiptHandle: dead[0].ReceiptHandle}},
	})
	succeed(t, k.RestoreDeadLetterQueueRecords, &kinesis.RestoreDeadLetterQueueRecordsInput{
		QueueARN: arn, Entries: []types.RestoreDeadLetterQueueRecordsRequestEntry{{ReceiptHandle: dead[1].ReceiptHandle}},
	})
	awaitMetrics("visible_records/records 1", "visible_records/dead 0", "received_records_total/dead 2",
		"acknowledged_records_total/dead 1", "restored_records_total/ 1", "empty_receives_total/records [1-9].*",
		"oldest_record_seconds/ [1-9].?.?", "retention_seconds/ 86400", "held_back/ 0")
	succeed(t, k.DeleteQueue, &kinesis.DeleteQueueInput{QueueARN: arn})
	proctest.Eventually(t, func() error {
		if got := c.queueMetrics(t, victim); got != "" {
			return fmt.Errorf("a deleted queue has series:\n%s", got)
		}
		return nil
	})
}

func succeed[In, Out any](t *testing.T, operation func(context.Context, *In, ...func(*kinesis.Options)) (*Out, error), in *In) *Out {
	t.Helper()
	out, err := operation(t.Context(), in)
	must(t, err)
	return out
}

// awaitOutput repeats a command until its output matches a pattern.
func awaitOutput(t *testing.T, pattern string, args ...string) {
	t.Helper()
	proctest.Eventually(t, func() error {
		out, errs, _ := proctest.Command(program, nil, args...)
		if !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("want %s in\n%s%s", pattern, out, errs)
		}
		return nil
	})
}

var queueSeries = regexp.MustCompile(`shardstream_queue_(\w+)\{(?:path="(\w+)",)?queue="q",stream="jobs"\}( .*\n)`)

// queueMetrics returns the queue's series of all other brokers, as lines of the form "name/path value".
func (c *cluster) queueMetrics(t *testing.T, down *broker) (lines string) {
	t.Helper()
	for _, b := range c.Brokers {
		if b == down {
			continue
		}
		page, err := b.Get(t.Context(), "/metrics")
		must(t, err)
		for _, m := range queueSeries.FindAllStringSubmatch(page, -1) {
			lines += m[1] + "/" + m[2] + m[3]
		}
	}
	return lines
}
