package main

import (
	"strconv"
	"time"

	"shardstream/cmd/internal/sdk"
)

type tailCmd struct {
	StreamName string `arg:"" name:"stream" help:"Name of the stream."`
	endpointFlags
	From         string        `default:"latest" placeholder:"POSITION" help:"Where to start: trim-horizon (the oldest record), latest (new records only), or a time as RFC 3339 or Unix seconds (${default})."`
	NoFollow     bool          `aliases:"until-caught-up" help:"Stop at the end of every shard."`
	Format       string        `enum:"lines,json" default:"lines" help:"lines: the data and a line end. json: an object with partition key, sequence number, shard, arrival time and data (${default})."`
	Count        int64         `short:"n" placeholder:"N" help:"Stop after N records."`
	PollInterval time.Duration `default:"200ms" help:"Pause after an empty answer from a shard (${default}). AWS allows 5 calls per second and shard."`
	Limit        int32         `default:"10000" help:"Maximum number of records in one GetRecords, 1 to 10000 (${default})."`
}

func (tailCmd) Help() string {
	return `Reads all shards at once and follows them through splits and merges. It reads a child shard only after its parents, so
records with the same partition key keep their order. Records of different shards have no order.

Examples:
  shardstream tail logs
  shardstream tail orders --from trim-horizon --no-follow > orders.txt
  shardstream tail orders --from 2026-01-31T12:00:00Z --format json | jq -r .partitionKey`
}

func (c *tailCmd) Run(e *env) error {
	from, err := parsePosition(c.From)
	if err != nil {
		return err
	}
	if c.Limit < 1 || c.Limit > 10000 {
		return usagef("--limit %d: want 1 to 10000", c.Limit)
	}
	client, err := c.client(e.ctx)
	if err != nil {
		return err
	}
	t := &sdk.Tail{
		Client: client, Endpoint: c.Endpoint, Stream: c.StreamName, From: from, NoFollow: c.NoFollow, JSON: c.Format == "json", Count: c.Count,
		PollInterval: c.PollInterval, Limit: c.Limit, Log: e.stderr,
	}
	return t.Run(e.ctx, e.stdout)
}

func parsePosition(s string) (sdk.Position, error) {
	switch s {
	case "latest":
		return sdk.Latest, nil
	case "trim-horizon":
		return sdk.TrimHorizon, nil
	}
	if at, err := time.Parse(time.RFC3339, s); err == nil {
		return sdk.At(at), nil
	}
	if seconds, err := strconv.ParseFloat(s, 64); err == nil && seconds >= 0 && seconds < 1e11 {
		return sdk.At(time.UnixMilli(int64(seconds * 1000))), nil
	}
	return sdk.Position{}, usagef("--from %s: want trim-horizon, latest, or a time like 2026-01-31T12:00:00Z or 1769860800", s)
}
