package load

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/faults/chaos/judge"
)

// balancedClient returns a client that reaches the gateways through a balancer.
func (l *Load) balancedClient(retries bool) *kinesis.Client {
	var r aws.Retryer = aws.NopRetryer{}
	if retries {
		r = retry.NewStandard(func(o *retry.StandardOptions) {
			o.RateLimiter = ratelimit.None
			o.Backoff = retry.BackoffDelayerFunc(func(int, error) (time.Duration, error) { return 50 * time.Millisecond, nil })
		})
	}
	return l.newClient(l.cfg.Endpoints[0], balancer{l.cfg, retries}, r)
}

// balancer sends each attempt to a random gateway. If lossy is set, it loses one answer in 30, so that
// the SDK repeats calls that took effect.
type balancer struct {
	cfg   Config
	lossy bool
}

func (b balancer) Do(r *http.Request) (*http.Response, error) {
	_, r.URL.Host, _ = strings.Cut(b.cfg.Endpoints[rand.IntN(len(b.cfg.Endpoints))], "://")
	resp, err := b.cfg.HTTP.Do(r)
	if err == nil && b.lossy && rand.IntN(30) == 0 {
		return nil, errors.Join(errors.New("the balancer lost the answer"), resp.Body.Close())
	}
	return resp, err
}

func seconds(d time.Duration) *int32 { return aws.Int32(int32(d / time.Second)) }

func (w worker) callReceive(ctx context.Context) ([]types.QueueRecord, error) {
	if w.dead {
		out, err := w.k.ReceiveDeadLetterQueueRecords(ctx, &kinesis.ReceiveDeadLetterQueueRecordsInput{QueueARN: w.queue.arn, WaitTimeSeconds: aws.Int32(1)})
		if err != nil {
			return nil, err
		}
		return out.QueueRecords, nil
	}
	out, err := w.k.ReceiveQueueRecords(ctx, &kinesis.ReceiveQueueRecordsInput{QueueARN: w.queue.arn, WaitTimeSeconds: aws.Int32(1)})
	if err != nil {
		return nil, err
	}
	return out.QueueRecords, nil
}

// callSettle calls the operation for an action, and returns the error codes of failed entries by handle.
func (w worker) callSettle(ctx context.Context, records []held, a judge.Action, hide time.Duration) (map[string]string, error) {
	switch {
	case a == judge.Restore:
		in := &kinesis.RestoreDeadLetterQueueRecordsInput{QueueARN: w.queue.arn}
		for _, r := range records {
			in.Entries = append(in.Entries, types.RestoreDeadLetterQueueRecordsRequestEntry{ReceiptHandle: r.handle})
		}
		return failures(w.k.RestoreDeadLetterQueueRecords(ctx, in))
	case a == judge.Hide && w.dead:
		in := &kinesis.UpdateDeadLetterQueueRecordsVisibilityInput{QueueARN: w.queue.arn}
		for _, r := range records {
			in.Entries = append(in.Entries, types.UpdateDeadLetterQueueRecordsVisibilityRequestEntry{ReceiptHandle: r.handle, VisibilityTimeoutSeconds: seconds(hide)})
		}
		return failures(w.k.UpdateDeadLetterQueueRecordsVisibility(ctx, in))
	case a == judge.Hide:
		in := &kinesis.UpdateQueueRecordsVisibilityInput{QueueARN: w.queue.arn}
		for _, r := range records {
			in.Entries = append(in.Entries, types.UpdateQueueRecordsVisibilityRequestEntry{ReceiptHandle: r.handle, VisibilityTimeoutSeconds: seconds(hide)})
		}
		return failures(w.k.UpdateQueueRecordsVisibility(ctx, in))
	case w.dead:
		in := &kinesis.AcknowledgeDeadLetterQueueRecordsInput{QueueARN: w.queue.arn}
		for _, r := range records {
			in.Entries = append(in.Entries, types.AcknowledgeDeadLetterQueueRecordsRequestEntry{ReceiptHandle: r.handle})
		}
		return failures(w.k.AcknowledgeDeadLetterQueueRecords(ctx, in))
	default:
		in := &kinesis.AcknowledgeQueueRecordsInput{QueueARN: w.queue.arn}
		for _, r := range records {
			in.Entries = append(in.Entries, types.AcknowledgeQueueRecordsRequestEntry{ReceiptHandle: r.handle})
		}
		return failures(w.k.AcknowledgeQueueRecords(ctx, in))
	}
}

// failures returns the error codes in an answer by handle. It converts the answer through JSON, because
// the SDK has five types with the same fields.
func failures(out any, err error) (map[string]string, error) {
	if err != nil {
		return nil, err
	}
	var answer struct {
		Failed []struct{ ReceiptHandle, ErrorCode string }
	}
	text, err := json.Marshal(out)
	err = errors.Join(err, json.Unmarshal(text, &answer))
	codes := make(map[string]string)
	for _, f := range answer.Failed {
		codes[f.ReceiptHandle] = f.ErrorCode
	}
	return codes, err
}
