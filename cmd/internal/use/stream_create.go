package use

import (
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/control"
	"shardstream/cmd/internal/sdk"
)

type streamCreateCmd struct {
	streamFlags
	Shards int32 `xor:"mode" placeholder:"N" want:"at least 1" help:"Create a provisioned stream with this many shards. Otherwise the stream is on demand."`
	Auto   bool  `xor:"mode" help:"Spread records evenly over the shards. Records then need no partition key, and have no order."`
	cli.JSONFlag
}

func (streamCreateCmd) Help() string {
	return `Waits until the stream accepts records.

Examples:
  shardstream stream create orders --shards 8
  shardstream stream create logs --auto`
}

func (c *streamCreateCmd) Run(e *cli.Env) error {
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
	var s *sdk.Stream
	if err := waitFor(e, "creating stream "+name, func() (err error) {
		s, err = sdk.AwaitCreated(e.Ctx, client, name)
		return err
	}); err != nil {
		if err := excuseDenied(e, "stream", err); err != nil {
			return err
		}
		return c.Printf(e, map[string]string{"name": name}, "created stream %s", name)
	}
	return c.Printf(e, settingsRowOf(s), "created stream %s", name)
}
