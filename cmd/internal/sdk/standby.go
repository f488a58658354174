package sdk

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

// standbyHeader marks a new consumer as a standby, and asks for standbyFields in the response.
const standbyHeader = "Shardstream-Standby"

// standbyFields are the fields that standbyHeader adds to responses.
type standbyFields struct {
	ShardstreamMirror  *bool
	ShardstreamStandby bool
}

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

// CreateStandbyMapping is like CreateMapping for a standby.
func CreateStandbyMapping(ctx context.Context, client *kinesis.Client, function string, enabled bool, settings MappingSettings) (*Mapping, error) {
	return createStandbyMapping(ctx, client, newMapping{settings, function, false}, enabled)
}

// createStandbyMapping takes the input of CreateEventSourceMapping for a disabled mapping.
func createStandbyMapping(ctx context.Context, client *kinesis.Client, in any, enabled bool) (*Mapping, error) {
	m := &Mapping{client: client}
	if err := callLambda(ctx, client, http.MethodPost, "", in, m, standbyHeader); err != nil {
		return nil, err
	}
	if !enabled {
		return m, m.settle(ctx)
	}
	if err := m.SetEnabled(ctx, true); err != nil {
		return nil, fmt.Errorf("the standby is created, but it is still paused: run 'shardstream mapping resume %s': %v", m.UUID, err)
	}
	return m, nil
}
