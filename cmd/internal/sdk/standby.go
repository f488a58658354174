package sdk

import (
	"context"
	"encoding/json"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

// standbyHeader marks a new consumer as a standby, and asks for standbyFields in the response.
const standbyHeader = "Shardstream-Standby"

// standbyFields are the fields that standbyHeader adds to a stream's description.
type standbyFields struct{ ShardstreamMirror *bool }

func standbyFieldsOf(body []byte) (fields standbyFields) {
	_ = json.Unmarshal(body, &fields) // the SDK has read the same body
	return fields
}

// callCreate creates a queue or a channel.
func callCreate[In, Out any](
	ctx context.Context, operation func(context.Context, *In, ...func(*kinesis.Options)) (*Out, error), in *In, standby bool,
) (*Out, error) {
	if !standby {
		return Call(ctx, operation, in)
	}
	out, _, err := CallExtended(ctx, operation, in, standbyHeader)
	return out, err
}
