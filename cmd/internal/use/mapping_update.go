package use

import (
	"reflect"
	"slices"
	"time"

	"github.com/alecthomas/kong"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/lambda"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
)

type mappingUpdateCmd struct {
	mappingFlags
	Clear []string `env:"-" placeholder:"SETTING" help:"Remove a setting: retries, max-age, filter or on-failure. Repeatable or comma-separated."`

	BatchSize      int           `env:"-" placeholder:"N" want:"1 to 10000" group:"Batches:" help:"The most records in one invocation, up to 10000."`
	BatchWindow    time.Duration `env:"-" placeholder:"DURATION" want:"whole seconds from 0s to 5m" group:"Batches:" help:"How long to wait for a full batch, up to 5m."`
	Parallel       int           `env:"-" placeholder:"N" want:"1 to 10" group:"Batches:" help:"Concurrent invocations for each shard, up to 10."`
	Filter         []string      `sep:"none" env:"-" placeholder:"PATTERN" help:"Replace all filters with this JSON pattern. Repeat the flag for alternatives."`
	TumblingWindow time.Duration `env:"-" placeholder:"DURATION" want:"whole seconds from 0s to 15m" group:"Batches:" help:"Length of the tumbling windows, up to 15m. 0s turns them off."`

	Retries         int           `env:"-" placeholder:"N" want:"0 to 10000" group:"Failures:" help:"Discard a batch after this many retries."`
	MaxAge          time.Duration `env:"-" placeholder:"DURATION" want:"whole seconds from 1m to 7d" group:"Failures:" help:"Discard the records that are older than this, from 1m to 168h."`
	Bisect          bool          `negatable:"" env:"-" group:"Failures:" help:"Split a failed batch in two, to find the record that fails."`
	PartialFailures bool          `negatable:"" env:"-" group:"Failures:" help:"Read batchItemFailures in the function's response."`
	OnFailure       string        `env:"-" placeholder:"DESTINATION" group:"Failures:" help:"Where to put failure records: a stream's name, s3://BUCKET, or an ARN."`
	cli.JSONFlag
}

func (mappingUpdateCmd) Help() string {
	return `Changes only the settings that you name. They also apply to a batch that is failing now.

Examples:
  shardstream mapping update charge --bisect
  shardstream mapping update charge --retries 2 --on-failure failed-orders
  shardstream mapping update charge --no-bisect --clear retries,on-failure`
}

func (c *mappingUpdateCmd) Run(e *cli.Env, command *kong.Context) error {
	if err := c.check(command); err != nil {
		return err
	}
	m, err := c.find(e)
	if err != nil {
		return err
	}
	source, err := arn.Parse(m.EventSourceArn)
	if err != nil {
		return err
	}
	if err := m.Update(e.Ctx, c.changes(command, source)); err != nil {
		return err
	}
	return c.Printf(e, mappingRowOf(m, nil), "mapping %s updated", m.UUID)
}

func (c *mappingUpdateCmd) check(command *kong.Context) error {
	for _, name := range c.Clear {
		if !slices.Contains([]string{"retries", "max-age", "filter", "on-failure"}, name) {
			return cli.Usagef("--clear %s: want retries, max-age, filter or on-failure", name)
		}
		if cli.OriginOf(command, name).Rank == cli.ByFlag {
			return cli.Usagef("--%s and --clear %[1]s can't be used together", name)
		}
	}
	if reflect.ValueOf(*c.changes(command, arn.ARN{})).IsZero() {
		return cli.Usagef("name a setting to change, such as --retries 2 or --bisect")
	}
	return checkFailureDestination(c.OnFailure)
}

// changes returns the request for the flags on the command line.
func (c *mappingUpdateCmd) changes(command *kong.Context, source arn.ARN) *lambda.UpdateEventSourceMappingInput {
	isNamed := func(flag string) bool {
		return cli.OriginOf(command, flag).Rank == cli.ByFlag || slices.Contains(c.Clear, flag)
	}
	number := func(flag string, value int) *int32 {
		switch {
		case slices.Contains(c.Clear, flag):
			return new(int32(noLimit))
		case isNamed(flag):
			return new(int32(value))
		}
		return nil
	}
	in := &lambda.UpdateEventSourceMappingInput{
		BatchSize:                      number("batch-size", c.BatchSize),
		MaximumBatchingWindowInSeconds: number("batch-window", int(c.BatchWindow.Seconds())),
		ParallelizationFactor:          number("parallel", c.Parallel),
		TumblingWindowInSeconds:        number("tumbling-window", int(c.TumblingWindow.Seconds())),
		MaximumRetryAttempts:           number("retries", c.Retries),
		MaximumRecordAgeInSeconds:      number("max-age", int(c.MaxAge.Seconds())),
	}
	if isNamed("filter") {
		in.FilterCriteria = sdk.FilterCriteria(c.Filter)
	}
	if isNamed("bisect") {
		in.BisectBatchOnFunctionError = &c.Bisect
	}
	if isNamed("partial-failures") {
		in.FunctionResponseTypes = sdk.ResponseTypes(c.PartialFailures)
	}
	if isNamed("on-failure") {
		in.DestinationConfig = sdk.FailureDestination(failureARN(c.OnFailure, source))
	}
	return in
}
