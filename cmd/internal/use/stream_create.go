package use

import (
	"fmt"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/control"
	"shardstream/cmd/internal/sdk"
)

type streamCreateCmd struct {
	streamFlags
	Shards    int32   `xor:"mode" placeholder:"N" want:"at least 1" help:"Create a provisioned stream with this many shards. Otherwise the stream is on demand."`
	Auto      bool    `xor:"mode" help:"Spread records evenly over the shards. Records then need no partition key, and have no order."`
	Retention *string `placeholder:"TIME" help:"How long to keep records, from 1h to 100y in whole hours (default: 24h)."`
	cli.JSONFlag
}

func (streamCreateCmd) Help() string {
	return `Waits until the stream accepts records.

Examples:
  shardstream stream create orders --shards 8 --retention 7d
  shardstream stream create logs --auto`
}

func (c *streamCreateCmd) Run(e *cli.Env) (err error) {
	var hours int32
	if c.Retention != nil {
		if hours, err = parseRetention(*c.Retention); err != nil {
			return cli.Usagef("--retention %q: %v", *c.Retention, err)
		}
	}
	name, _ := control.ParseStreamARN(c.Name)
	in := &kinesis.CreateStreamInput{StreamName: &name}
	if c.Shards > 0 {
		in.ShardCount = &c.Shards
	} else {
		in.StreamModeDetails = &types.StreamModeDetails{StreamMode: types.StreamModeOnDemand}
	}
	if c.Auto {
		in.RecordDistributionStrategy = types.RecordDistributionStrategyAuto
	}
	client, err := c.Gateway(e.Ctx)
	if err != nil {
		return err
	}
	if _, err := sdk.Call(e.Ctx, client.CreateStream, in); err != nil {
		return err
	}
	s, err := sdk.AwaitCreated(e.Ctx, client, name)
	if err == nil && hours > 0 {
		err = s.SetRetention(e.Ctx, hours) // CreateStream has no field for the retention
	}
	if err != nil && hours > 0 {
		return fmt.Errorf("stream %s is created, but may still have the default retention of 24 hours: run 'shardstream stream retention %[1]s %dh'; "+
			"the cause: %w", name, hours, err)
	}
	if err != nil {
		if err := excuseDenied(e, "stream", err); err != nil {
			return err
		}
		return c.Printf(e, map[string]string{"name": name}, "created stream %s", name)
	}
	return c.Printf(e, settingsRowOf(s), "created stream %s", name)
}
