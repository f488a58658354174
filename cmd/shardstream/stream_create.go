package main

import (
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/cmd/internal/sdk"
)

type streamCreateCmd struct {
	Name string `arg:"" help:"The stream."`
	endpointFlags
	Shards int32 `xor:"mode" help:"Create a provisioned stream with this many shards. Otherwise the stream is on demand."`
	Auto   bool  `xor:"mode" help:"Spread records evenly over the shards. Records then need no key, and have no order."`
}

func (streamCreateCmd) Help() string {
	return `Unlike list and describe, create calls the Kinesis API. It waits until the stream takes records.

Examples:
  shardstream stream create orders --shards 8
  shardstream stream create logs --auto`
}

func (c *streamCreateCmd) Run(e *env) error {
	in := &kinesis.CreateStreamInput{StreamName: &c.Name}
	switch {
	case c.Shards < 0:
		return usagef("--shards %d: want at least 1", c.Shards)
	case c.Shards > 0:
		in.ShardCount = &c.Shards
	default:
		in.StreamModeDetails = &types.StreamModeDetails{StreamMode: types.StreamModeOnDemand}
	}
	if c.Auto {
		in.RecordDistributionStrategy = types.RecordDistributionStrategyAuto
	}
	client, err := c.client(e.ctx)
	if err != nil {
		return err
	}
	p := &sdk.Put{Client: client, Endpoint: c.Endpoint, Stream: c.Name, GiveUpAfter: 2 * time.Minute}
	if err := p.CreateStream(e.ctx, in); err != nil {
		return err
	}
	if c.Auto && !p.Auto {
		return fmt.Errorf("created stream %s, but %s ignored --auto; update its gateways", c.Name, c.Endpoint)
	}
	_, err = fmt.Fprintf(e.stdout, "created stream %s\n", c.Name)
	return err
}
