package sdk

import (
	"context"
	"encoding/json"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"google.golang.org/protobuf/encoding/protojson"

	pb "shardstream/proto/shardstream/v1"
)

// QueueBacklog returns a queue's backlog, or nil if the endpoint does not report it. Only Shardstream
// does, in a member of DescribeQueue's answer that the SDK does not know.
func QueueBacklog(ctx context.Context, client *kinesis.Client, arn string) *pb.Backlog {
	_, body, err := CallExtended(ctx, client.DescribeQueue, &kinesis.DescribeQueueInput{QueueARN: &arn}, "Shardstream-Backlog")
	var answer struct{ ShardstreamBacklog json.RawMessage }
	backlog, lenient := &pb.Backlog{}, protojson.UnmarshalOptions{DiscardUnknown: true}
	if err != nil || json.Unmarshal(body, &answer) != nil || lenient.Unmarshal(answer.ShardstreamBacklog, backlog) != nil {
		return nil
	}
	return backlog
}
