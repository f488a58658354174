package sdk

import (
	"context"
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
	return response.Steps, err
}
