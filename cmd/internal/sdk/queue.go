package sdk

import (
	"context"
	"errors"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
)

const notFound = "ResourceNotFoundException"

// IsPermanent reports whether a call failed for a reason that a retry does not change.
func IsPermanent(err error) bool { return Permanent(CallCode(err)) }

// Queue is a queue with its last known description.
type Queue struct {
	types.QueueDescription
	client *kinesis.Client
}

// ListQueues returns all queues of the account in the client's region.
func ListQueues(ctx context.Context, client *kinesis.Client) (all []types.QueueSummary, err error) {
	var in kinesis.ListQueuesInput
	for {
		out, err := Call(ctx, client.ListQueues, &in)
		if err != nil {
			return nil, err
		}
		all = append(all, out.QueueSummaries...)
		if in.NextToken = out.NextToken; in.NextToken == nil {
			return all, nil
		}
	}
}

// FindQueue returns the queue with a name or an ARN.
func FindQueue(ctx context.Context, client *kinesis.Client, name string) (*Queue, error) {
	found, err := findARN("queue", name, func() ([]types.QueueSummary, error) { return ListQueues(ctx, client) },
		func(s types.QueueSummary) (_, _ *string) { return s.QueueName, s.QueueARN })
	if err != nil {
		return nil, err
	}
	q := &Queue{QueueDescription: types.QueueDescription{QueueARN: found}, client: client}
	return q, q.describe(ctx)
}

func (q *Queue) describe(ctx context.Context) error {
	out, err := Call(ctx, q.client.DescribeQueue, &kinesis.DescribeQueueInput{QueueARN: q.QueueARN})
	if err == nil {
		q.QueueDescription = *out.QueueDescription
	}
	return err
}

// AwaitStream waits until a stream is no longer CREATING, and returns it. If create is set and
// the stream does not exist, AwaitStream creates an on-demand stream.
func AwaitStream(ctx context.Context, client *kinesis.Client, name string, create bool) (_ *Stream, err error) {
	if name, err = StreamName(ctx, client, name); err != nil {
		return nil, err
	}
	created := false
	if create {
		_, err := Call(ctx, client.CreateStream, &kinesis.CreateStreamInput{
			StreamName: &name, StreamModeDetails: &types.StreamModeDetails{StreamMode: types.StreamModeOnDemand},
		})
		if err != nil && CallCode(err) != "ResourceInUseException" {
			return nil, err
		}
		created = err == nil
	}
	s, err := AwaitCreated(ctx, client, name)
	if errors.Is(err, ErrNoStream) && !create {
		return nil, fmt.Errorf("%w (--create-stream creates it)", err)
	} else if err != nil && created {
		return nil, fmt.Errorf("created only stream %s: %w", name, err)
	} else if err != nil {
		return nil, err
	}
	return s, nil
}

// CreateQueue creates a queue and waits until it is no longer CREATING.
func CreateQueue(ctx context.Context, client *kinesis.Client, in *kinesis.CreateQueueInput, standby bool) (*Queue, error) {
	out, err := Call(ctx, client.CreateQueue, in, kinesis.WithAPIOptions(markStandby(standby)))
	if err != nil {
		return nil, err
	}
	q := &Queue{*out.QueueDescription, client}
	return q, q.AwaitCreated(ctx)
}

// AwaitCreated waits until the queue is no longer CREATING. Before that, receives do not find it.
func (q *Queue) AwaitCreated(ctx context.Context) error {
	return Await(ctx, "the queue is still CREATING", func() (_ bool, err error) {
		if q.QueueStatus == types.QueueStatusCreating {
			err = q.describe(ctx)
		}
		return q.QueueStatus != types.QueueStatusCreating, err
	})
}

// Delete deletes the queue and waits until it is gone.
func (q *Queue) Delete(ctx context.Context) error {
	if _, err := Call(ctx, q.client.DeleteQueue, &kinesis.DeleteQueueInput{QueueARN: q.QueueARN}); err != nil {
		return err
	}
	return awaitGone(ctx, "queue", q.describe)
}

// Client returns the client that has found the queue.
func (q *Queue) Client() *kinesis.Client { return q.client }
