package sdk

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"google.golang.org/protobuf/encoding/protojson"

	"shardstream/admin/lag"
	pb "shardstream/proto/shardstream/v1"
)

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
