// Package queue is the command line's client for Kinesis queues. It uses only the AWS SDK, so it
// works with any endpoint. Every call has a deadline, and every error is one line.
package queue

import (
	"context"
	"fmt"
	"slices"

	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/pipe"
)

const notFound = "ResourceNotFoundException"

// Permanent reports whether a call failed for a reason that a retry does not change.
func Permanent(err error) bool { return pipe.Permanent(pipe.CallCode(err)) }

// Queue is a queue with its last known description.
type Queue struct {
	types.QueueDescription
	client *kinesis.Client
}

// List returns all queues of the account in the client's region.
func List(ctx context.Context, client *kinesis.Client) (all []types.QueueSummary, err error) {
	var in kinesis.ListQueuesInput
	for {
		out, err := pipe.Call(ctx, client.ListQueues, &in)
		if err != nil {
			return nil, err
		}
		all = append(all, out.QueueSummaries...)
		if in.NextToken = out.NextToken; in.NextToken == nil {
			return all, nil
		}
	}
}

// Find returns the queue with a name or an ARN. Only a name needs the right to list queues.
func Find(ctx context.Context, client *kinesis.Client, name string) (*Queue, error) {
	q := &Queue{types.QueueDescription{QueueARN: &name}, client}
	if !arn.IsARN(name) {
		all, err := List(ctx, client)
		if pipe.CallCode(err) == "AccessDeniedException" {
			return nil, fmt.Errorf("%w (give the queue's ARN instead of its name)", err)
		} else if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(all, func(s types.QueueSummary) bool { return *s.QueueName == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no queue %s (see 'shardstream queue list')", name)
		}
		q.QueueARN = all[i].QueueARN
	}
	return q, q.describe(ctx)
}

func (q *Queue) describe(ctx context.Context) error {
	out, err := pipe.Call(ctx, q.client.DescribeQueue, &kinesis.DescribeQueueInput{QueueARN: q.QueueARN})
	if err == nil {
		q.QueueDescription = *out.QueueDescription
	}
	return err
}

// AwaitStream waits until a stream is no longer CREATING, and returns its ARN. If create is set and
// the stream does not exist, AwaitStream creates an on-demand stream.
func AwaitStream(ctx context.Context, client *kinesis.Client, name string, create bool) (streamARN *string, err error) {
	if create {
		_, err := pipe.Call(ctx, client.CreateStream, &kinesis.CreateStreamInput{
			StreamName: &name, StreamModeDetails: &types.StreamModeDetails{StreamMode: types.StreamModeOnDemand},
		})
		if err != nil && pipe.CallCode(err) != "ResourceInUseException" {
			return nil, err
		}
	}
	err = pipe.Await(ctx, "the stream is still CREATING", func() (bool, error) {
		out, err := pipe.Call(ctx, client.DescribeStreamSummary, &kinesis.DescribeStreamSummaryInput{StreamName: &name})
		if err != nil {
			return false, err
		}
		streamARN = out.StreamDescriptionSummary.StreamARN
		return out.StreamDescriptionSummary.StreamStatus != types.StreamStatusCreating, nil
	})
	if pipe.CallCode(err) == notFound && !create {
		err = fmt.Errorf("there is no stream %s (--create-stream creates it)", name)
	}
	return streamARN, err
}

// Create creates a queue and waits until it is no longer CREATING.
func Create(ctx context.Context, client *kinesis.Client, in *kinesis.CreateQueueInput) (*Queue, error) {
	out, err := pipe.Call(ctx, client.CreateQueue, in)
	if err != nil {
		return nil, err
	}
	q := &Queue{*out.QueueDescription, client}
	return q, q.AwaitCreated(ctx)
}

// AwaitCreated waits until the queue is no longer CREATING. Before that, receives do not find it.
func (q *Queue) AwaitCreated(ctx context.Context) error {
	return pipe.Await(ctx, "the queue is still CREATING", func() (_ bool, err error) {
		if q.QueueStatus == types.QueueStatusCreating {
			err = q.describe(ctx)
		}
		return q.QueueStatus != types.QueueStatusCreating, err
	})
}

// Delete deletes the queue and waits until it is gone.
func (q *Queue) Delete(ctx context.Context) error {
	if _, err := pipe.Call(ctx, q.client.DeleteQueue, &kinesis.DeleteQueueInput{QueueARN: q.QueueARN}); err != nil {
		return err
	}
	err := pipe.Await(ctx, "the queue is still DELETING", func() (bool, error) { return false, q.describe(ctx) })
	if pipe.CallCode(err) == notFound {
		return nil
	}
	return err
}
