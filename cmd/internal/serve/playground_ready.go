package serve

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/playground"
	"shardstream/cmd/internal/sdk"
)

// playgroundTestFlags are the flags of dev that let a test start a playground. Their environment variables and config keys
// belong to dev.
type playgroundTestFlags struct {
	Ephemeral       bool           `env:"-" help:"Use a temporary directory instead of --dir, and remove it when the process ends."`
	Stream          []string       `env:"-" placeholder:"NAME[:SHARDS]" help:"Create this stream at startup if it does not exist, with 1 shard if no number is given. Repeatable."`
	ReadyFile       string         `env:"-" placeholder:"FILE" help:"Write the addresses to this file as JSON once the cluster serves. The file is removed at the start, and when the playground stops."`
	ExitWithParent  bool           `env:"-" help:"Stop when the process that started this one ends, even if it is killed."`
	TransitionDelay *time.Duration `env:"-" placeholder:"TIME" want:"at least 0s" help:"Minimum time that a stream stays CREATING, UPDATING and DELETING. With 0, a call returns once its change has taken effect (default: 1s)."`
}

// announce creates the streams of --stream in a playground that serves, and then writes the ready file.
func announce(ctx context.Context, e *cli.Env, cfg *playground.Config, seeds []seed, ready *readyFile) error {
	client := kinesis.New(kinesis.Options{
		BaseEndpoint: &cfg.Endpoint, Region: "us-east-1", Credentials: aws.AnonymousCredentials{},
		HTTPClient: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, // without a proxy
	})
	for _, s := range seeds {
		if err := ensureStream(ctx, client, s); err != nil {
			return fmt.Errorf("can't create stream %s: %w", s.name, err)
		}
	}
	return ready.write(readyNote{Endpoint: cfg.Endpoint, Operator: cfg.Brokers(), PID: os.Getpid(), Version: e.Build.Version, Console: cfg.Console})
}

func ensureStream(ctx context.Context, client *kinesis.Client, s seed) error {
	_, err := sdk.Call(ctx, client.CreateStream, &kinesis.CreateStreamInput{StreamName: &s.name, ShardCount: new(int32(s.shards))})
	if err != nil && sdk.CallCode(err) != new(types.ResourceInUseException).ErrorCode() {
		return err
	}
	_, err = sdk.AwaitCreated(ctx, client, s.name)
	return err
}
