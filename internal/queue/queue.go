// Package queue is the command line's client for Kinesis queues. It uses only the AWS SDK, so it
// works with any endpoint. Every call has a deadline, and every error is one line.
package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/pipe"
	"shardstream/internal/wait"
)

const (
	callTimeout       = MaxWait + 15*time.Second
	transitionTimeout = 10 * time.Minute
	transitionPoll    = 200 * time.Millisecond

	notFound = "ResourceNotFoundException"
)

// Error is the error of a call.
type Error struct {
	Code string // AWS's error code; "" if the endpoint did not answer
	Err  error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

func code(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return ""
}

// Permanent reports whether a call failed for a reason that a retry does not change.
func Permanent(err error) bool { return pipe.Permanent(code(err)) }

// call runs an operation of the SDK with a deadline and few attempts.
func call[In, Out any](ctx context.Context, operation func(context.Context, *In, ...func(*kinesis.Options)) (*Out, error), in *In) (*Out, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	out, err := operation(ctx, in, pipe.FewAttempts)
	if err != nil {
		return nil, &Error{pipe.ErrorCode(err), pipe.PlainError(err)}
	}
	return out, nil
}

// await calls check until it is done or fails. state names the state that must end.
func await(ctx context.Context, state string, check func() (done bool, err error)) error {
	for began := time.Now(); time.Since(began) < transitionTimeout; {
		if done, err := check(); done || err != nil {
			return err
		}
		if err := wait.For(ctx, transitionPoll); err != nil {
			return err
		}
	}
	return fmt.Errorf("%s after %v", state, transitionTimeout)
}

// Queue is a queue with its last known description.
type Queue struct {
	types.QueueDescription
	client *kinesis.Client
}

// List returns all queues of the account in the client's region.
func List(ctx context.Context, client *kinesis.Client) (all []types.QueueSummary, err error) {
	var in kinesis.ListQueuesInput
	for {
		out, err := call(ctx, client.ListQueues, &in)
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
		if code(err) == "AccessDeniedException" {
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
	out, err := call(ctx, q.client.DescribeQueue, &kinesis.DescribeQueueInput{QueueARN: q.QueueARN})
	if err == nil {
		q.QueueDescription = *out.QueueDescription
	}
	return err
}

// AwaitStream waits until a stream is no longer CREATING, and returns its ARN. If create is set and
// the stream does not exist, AwaitStream creates an on-demand stream.
func AwaitStream(ctx context.Context, client *kinesis.Client, name string, create bool) (streamARN *string, err error) {
	if create {
		_, err := call(ctx, client.CreateStream, &kinesis.CreateStreamInput{
			StreamName: &name, StreamModeDetails: &types.StreamModeDetails{StreamMode: types.StreamModeOnDemand},
		})
		if err != nil && code(err) != "ResourceInUseException" {
			return nil, err
		}
	}
	err = await(ctx, "the stream is still CREATING", func() (bool, error) {
		out, err := call(ctx, client.DescribeStreamSummary, &kinesis.DescribeStreamSummaryInput{StreamName: &name})
		if err != nil {
			return false, err
		}
		streamARN = out.StreamDescriptionSummary.StreamARN
		return out.StreamDescriptionSummary.StreamStatus != types.StreamStatusCreating, nil
	})
	if code(err) == notFound && !create {
		err = fmt.Errorf("there is no stream %s (--create-stream creates it)", name)
	}
	return streamARN, err
}

// Create creates a queue and waits until it is no longer CREATING.
func Create(ctx context.Context, client *kinesis.Client, in *kinesis.CreateQueueInput) (*Queue, error) {
	out, err := call(ctx, client.CreateQueue, in)
	if err != nil {
		return nil, err
	}
	q := &Queue{*out.QueueDescription, client}
	return q, q.AwaitCreated(ctx)
}

// AwaitCreated waits until the queue is no longer CREATING. Before that, receives do not find it.
func (q *Queue) AwaitCreated(ctx context.Context) error {
	return await(ctx, "the queue is still CREATING", func() (_ bool, err error) {
		if q.QueueStatus == types.QueueStatusCreating {
			err = q.describe(ctx)
		}
		return q.QueueStatus != types.QueueStatusCreating, err
	})
}

// Delete deletes the queue and waits until it is gone.
func (q *Queue) Delete(ctx context.Context) error {
	if _, err := call(ctx, q.client.DeleteQueue, &kinesis.DeleteQueueInput{QueueARN: q.QueueARN}); err != nil {
		return err
	}
	err := await(ctx, "the queue is still DELETING", func() (bool, error) { return false, q.describe(ctx) })
	if code(err) == notFound {
		return nil
	}
	return err
}
