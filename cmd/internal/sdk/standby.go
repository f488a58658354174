package sdk

import (
	"context"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

// standbyHeader marks a new consumer as a standby, and asks for ShardstreamMirror in a stream's description.
const standbyHeader = "Shardstream-Standby"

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
