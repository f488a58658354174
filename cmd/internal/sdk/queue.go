package sdk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
	"google.golang.org/protobuf/encoding/protojson"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck/definition"
	pb "shardstream/proto/shardstream/v1"
)

const notFound = "ResourceNotFoundException"

// IsPermanent reports whether a call failed for a reason that a retry does not change.
func IsPermanent(err error) bool { return Permanent(CallCode(err)) }

// Queue is a queue with its last known description.
type Queue struct {
	types.QueueDescription
	client *kinesis.Client
}

// MaxReceives returns the number of deliveries after which a record becomes a dead letter, or 0 if there is no limit.
func (q *Queue) MaxReceives() int32 {
	if q.QueueAttributes == nil {
		return 0
	}
	if dead := q.QueueAttributes.DeadLetterConfiguration; dead != nil && dead.TargetType != types.TargetTypeNone {
		return aws.ToInt32(dead.MaxReceiveCount)
	}
	return 0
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
		in.NextToken = out.NextToken
		if in.NextToken == nil {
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

// QueueBacklog returns a queue's backlog and troubles, or nil if the endpoint does not report them. Only Shardstream does, in
// fields of DescribeQueue's response that the SDK does not know.
func QueueBacklog(ctx context.Context, client *kinesis.Client, arn string) (*pb.Backlog, []lag.Trouble, error) {
	var fields struct {
		ShardstreamBacklog  json.RawMessage
		ShardstreamTroubles []lag.Trouble
	}
	_, err := callExtended(ctx, client.DescribeQueue, &kinesis.DescribeQueueInput{QueueARN: &arn}, "Shardstream-Backlog", "true", &fields)
	backlog, lenient := &pb.Backlog{}, protojson.UnmarshalOptions{DiscardUnknown: true}
	if err != nil || lenient.Unmarshal(fields.ShardstreamBacklog, backlog) != nil {
		return nil, nil, err
	}
	return backlog, fields.ShardstreamTroubles, nil
}

// Backlog returns the queue's backlog, or nil if the endpoint does not report it.
func (q *Queue) Backlog(ctx context.Context) (*pb.Backlog, error) {
	backlog, _, err := QueueBacklog(ctx, q.client, *q.QueueARN)
	return backlog, err
}

// CheckReadable returns an error if the endpoint reports that the queue can't deliver all its records. A
// receive then has no error, but an empty answer does not mean that the queue is empty.
func (q *Queue) CheckReadable(ctx context.Context) error {
	switch b, _ := q.Backlog(ctx); {
	case b.GetHeldBack():
		return errors.New("the queue holds back new records, because too many are unacknowledged or dead letters")
	case b.GetTotal().GetIncomplete():
		return errors.New("some shards of the queue's stream are unreadable, and may have records; 'shardstream cluster status' names the cause")
	}
	return nil
}

// Unfinished returns the number of records that are visible or in flight, or 0 if the endpoint does not report it.
func (q *Queue) Unfinished(ctx context.Context) uint64 {
	b, _ := q.Backlog(ctx)
	return b.GetTotal().GetVisible() + b.GetTotal().GetInFlight()
}

// QueueAttributes returns the settings of a queue for a request.
func QueueAttributes(q definition.Queue) *types.QueueAttributes {
	deadLetters := &types.DeadLetterConfiguration{TargetType: types.TargetTypeNone}
	if q.MaxReceives > 0 {
		deadLetters = &types.DeadLetterConfiguration{TargetType: types.TargetTypeBuiltIn, MaxReceiveCount: new(int32(q.MaxReceives))}
	}
	return &types.QueueAttributes{VisibilityTimeoutSeconds: new(int32(q.VisibilitySeconds)), DeadLetterConfiguration: deadLetters}
}
