package queue

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"google.golang.org/protobuf/encoding/protojson"

	"shardstream/internal/pipe"
	pb "shardstream/proto/shardstream/v1"
)

const maxDescriptionBytes = 64 << 20

// Backlog returns a queue's backlog, or nil if the endpoint does not report it. Only Shardstream
// does, in a member of DescribeQueue's answer that the SDK does not know.
func Backlog(ctx context.Context, client *kinesis.Client, arn string) *pb.Backlog {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	recorder := &bodyRecorder{next: client.Options().HTTPClient}
	_, err := client.DescribeQueue(ctx, &kinesis.DescribeQueueInput{QueueARN: &arn}, pipe.FewAttempts,
		kinesis.WithAPIOptions(smithyhttp.SetHeaderValue("Shardstream-Backlog", "true")),
		func(o *kinesis.Options) { o.HTTPClient = recorder })
	var answer struct{ ShardstreamBacklog json.RawMessage }
	backlog, lenient := &pb.Backlog{}, protojson.UnmarshalOptions{DiscardUnknown: true}
	if err != nil || json.Unmarshal(recorder.body, &answer) != nil || lenient.Unmarshal(answer.ShardstreamBacklog, backlog) != nil {
		return nil
	}
	return backlog
}

// bodyRecorder is an HTTP client that keeps the body of the last response.
type bodyRecorder struct {
	next kinesis.HTTPClient
	body []byte
}

func (r *bodyRecorder) Do(request *http.Request) (*http.Response, error) {
	response, err := r.next.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	r.body, err = io.ReadAll(io.LimitReader(response.Body, maxDescriptionBytes))
	response.Body = io.NopCloser(bytes.NewReader(r.body))
	return response, err
}
