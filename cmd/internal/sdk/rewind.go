package sdk

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/lag"
	"shardstream/internal/values"
)

// Rewind lets the gateway plan a rewind, and run it unless dryRun is set. shown is the plan that the user has confirmed.
func Rewind(
	ctx context.Context, client *kinesis.Client, f lag.Filter, to values.StreamPosition, idle time.Duration, dryRun bool, shown ...lag.Step,
) ([]lag.Step, error) {
	in := map[string]any{"name": f.Name, "stream": f.Stream, "idleMs": idle.Milliseconds(), "dryRun": dryRun, "plan": shown}
	switch {
	case to.After:
		in["to"], in["sequence"] = "sequence", values.AfterPrefix+to.Sequence
	case to.Sequence != "":
		in["to"], in["sequence"] = "sequence", to.Sequence
	case to.Latest:
		in["to"] = "latest"
	case to.At.UnixMilli() > 0:
		in["to"], in["atMs"] = "time", to.At.UnixMilli()
	default:
		in["to"] = "trim-horizon"
	}
	var response struct{ Steps []lag.Step }
	err := CallConsole(ctx, client, http.MethodPost, "consumers/rewind", in, &response)
	if err == nil && IsMappingID(f.Name) && len(response.Steps) > 0 && response.Steps[0].WindowSeconds == nil {
		err = refuseWindows(ctx, client, f.Name)
	}
	return response.Steps, err
}

// refuseWindows fails if a mapping has tumbling windows. A gateway of 1.4.0 would rewind it into the middle of one.
func refuseWindows(ctx context.Context, client *kinesis.Client, id string) error {
	m, err := FindMapping(ctx, client, id)
	if err == nil && m.TumblingWindowInSeconds > 0 {
		return errors.New("this gateway can't rewind to the start of a tumbling window: upgrade it, or use --broker")
	}
	return err
}
