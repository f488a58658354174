package sdk

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

// Gateways of several releases can share an endpoint. So Stream.IsMirror does not prove that the gateway which creates a
// consumer knows standbys. Only its response does.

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

// callCreate creates a queue or a channel. ignored means that the endpoint has created an active one instead of a standby.
func callCreate[In, Out any](
	ctx context.Context, operation func(context.Context, *In, ...func(*kinesis.Options)) (*Out, error), in *In, standby bool,
) (out *Out, ignored bool, err error) {
	if !standby {
		out, err = Call(ctx, operation, in)
		return out, false, err
	}
	out, body, err := CallExtended(ctx, operation, in, standbyHeader)
	return out, !standbyFieldsOf(body).ShardstreamStandby, err
}

// deleteActive deletes a consumer that should have been a standby. It always returns an error.
func deleteActive(ctx context.Context, consumer string, remove func(context.Context) error) error {
	if err := remove(ctx); err != nil {
		return fmt.Errorf("the gateway knows no standby consumers, so %s is not one: delete it now, because this command could not: %v", consumer, err)
	}
	return fmt.Errorf("the gateway knows no standby consumers, so this command has deleted %s again: upgrade all gateways", consumer)
}

// CreateStandbyMapping is like CreateMapping for a standby. It enables the mapping only when the gateway has confirmed that,
// so the function gets no call otherwise.
func CreateStandbyMapping(ctx context.Context, client *kinesis.Client, function string, enabled bool, settings MappingSettings) (*Mapping, error) {
	return createStandbyMapping(ctx, client, newMapping{settings, function, false}, enabled)
}

// createStandbyMapping takes the input of CreateEventSourceMapping for a disabled mapping.
func createStandbyMapping(ctx context.Context, client *kinesis.Client, in any, enabled bool) (*Mapping, error) {
	m := &Mapping{client: client}
	if err := callLambda(ctx, client, http.MethodPost, "", in, m, standbyHeader); err != nil {
		return nil, err
	}
	if !m.ShardstreamStandby {
		return nil, deleteActive(ctx, "mapping "+m.UUID, m.Delete)
	}
	if !enabled {
		return m, m.settle(ctx)
	}
	if err := m.SetEnabled(ctx, true); err != nil {
		return nil, fmt.Errorf("the standby is created, but it is still paused: run 'shardstream mapping resume %s': %v", m.UUID, err)
	}
	return m, nil
}
