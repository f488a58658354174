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

// QueueBacklog returns a queue's backlog, or nil if the endpoint does not report it. Only Shardstream
// does, in a member of DescribeQueue's answer that the SDK does not know.
func QueueBacklog(ctx context.Context, client *kinesis.Client, arn string) *pb.Backlog {
	backlog, _ := QueueState(ctx, client, arn)
	return backlog
}

// QueueState is like QueueBacklog, but adds the troubles that the gateway reports.
func QueueState(ctx context.Context, client *kinesis.Client, arn string) (*pb.Backlog, []lag.Trouble) {
	backlog, troubles, _ := describeBacklog(ctx, client, arn)
	return backlog, troubles
}

// ExpiredInQueue returns how many of a queue's records have expired without an acknowledgement. AWS reports none.
func ExpiredInQueue(ctx context.Context, client *kinesis.Client, arn string) (uint64, error) {
	backlog, _, err := describeBacklog(ctx, client, arn)
	return backlog.GetLosses().GetExpired(), err
}

func describeBacklog(ctx context.Context, client *kinesis.Client, arn string) (*pb.Backlog, []lag.Trouble, error) {
	_, body, err := CallExtended(ctx, client.DescribeQueue, &kinesis.DescribeQueueInput{QueueARN: &arn}, "Shardstream-Backlog")
	var answer struct {
		ShardstreamBacklog  json.RawMessage
		ShardstreamTroubles []lag.Trouble
	}
	backlog, lenient := &pb.Backlog{}, protojson.UnmarshalOptions{DiscardUnknown: true}
	if err != nil || json.Unmarshal(body, &answer) != nil || lenient.Unmarshal(answer.ShardstreamBacklog, backlog) != nil {
		return nil, nil, err
	}
	return backlog, answer.ShardstreamTroubles, nil
}

// CheckReadable returns an error if the endpoint reports that the queue can't deliver all its records. A
// receive then has no error, but an empty answer does not mean that the queue is empty.
func (q *Queue) CheckReadable(ctx context.Context) error {
	switch b := QueueBacklog(ctx, q.client, *q.QueueARN); {
	case b.GetHeldBack():
		return errors.New("the queue holds back new records, because too many are unacknowledged or dead letters")
	case b.GetTotal().GetIncomplete():
		return errors.New("some shards of the queue's stream are unreadable, and may have records; 'shardstream cluster status' names the cause")
	}
	return nil
}

// Unfinished returns the number of records that are visible or in flight, or 0 if the endpoint does not report it.
func (q *Queue) Unfinished(ctx context.Context) uint64 {
	total := QueueBacklog(ctx, q.client, *q.QueueARN).GetTotal()
	return total.GetVisible() + total.GetInFlight()
}
