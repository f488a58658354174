package use

import (
	"slices"
	"time"

	"github.com/alecthomas/kong"
	"github.com/aws/aws-sdk-go-v2/aws/arn"

	"shardstream/cmd/internal/cli"
)

type mappingUpdateCmd struct {
	mappingFlags
	Clear []string `env:"-" placeholder:"SETTING" help:"Remove a setting: retries, max-age, filter or on-failure. Repeatable or comma-separated."`

	BatchSize      int           `env:"-" placeholder:"N" want:"1 to 10000" help:"The most records in one invocation, up to 10000."`
	BatchWindow    time.Duration `env:"-" placeholder:"DURATION" want:"whole seconds from 0s to 5m" help:"How long to wait for a full batch, up to 5m."`
	Parallel       int           `env:"-" placeholder:"N" want:"1 to 10" help:"Concurrent invocations for each shard, up to 10."`
	Filter         []string      `sep:"none" env:"-" placeholder:"PATTERN" help:"Replace all filters with this JSON pattern. Repeat the flag for alternatives."`
	TumblingWindow time.Duration `env:"-" placeholder:"DURATION" want:"whole seconds from 0s to 15m" help:"Length of the tumbling windows, up to 15m. 0s turns them off."`

	Retries         int           `env:"-" placeholder:"N" want:"0 to 10000" help:"Discard a batch after this many retries."`
	MaxAge          time.Duration `env:"-" placeholder:"DURATION" want:"whole seconds from 1m to 7d" help:"Discard the records that are older than this, from 1m to 168h."`
	Bisect          bool          `negatable:"" env:"-" help:"Split a failed batch in two, to find the record that fails."`
	PartialFailures bool          `negatable:"" env:"-" help:"Read batchItemFailures in the function's response."`
	OnFailure       string        `env:"-" placeholder:"DESTINATION" help:"Where to put failure records: a stream's name, s3://BUCKET, or an ARN."`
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
	if err := waitFor(e, "updating mapping "+m.UUID, func() error { return m.Update(e.Ctx, c.changes(command, source)) }); err != nil {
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
	if len(c.changes(command, arn.ARN{})) == 0 {
		return cli.Usagef("name a setting to change, such as --retries 2 or --bisect")
	}
	return checkFailureDestination(c.OnFailure)
}

// changes returns the fields of UpdateEventSourceMapping's input for the flags on the command line.
func (c *mappingUpdateCmd) changes(command *kong.Context, source arn.ARN) map[string]any {
	type object = map[string]any
	const noLimit = -1
	changes := object{}
	set := func(flag, field string, value, cleared any) {
		if cli.OriginOf(command, flag).Rank == cli.ByFlag {
			changes[field] = value
		} else if slices.Contains(c.Clear, flag) {
			changes[field] = cleared
		}
	}
	var filters []object
	for _, pattern := range c.Filter {
		filters = append(filters, object{"Pattern": pattern})
	}
	responseTypes := []string{}
	if c.PartialFailures {
		responseTypes = []string{"ReportBatchItemFailures"}
	}
	destination := func(to string) object { return object{"OnFailure": object{"Destination": failureARN(to, source)}} }
	set("batch-size", "BatchSize", c.BatchSize, nil)
	set("batch-window", "MaximumBatchingWindowInSeconds", c.BatchWindow.Seconds(), nil)
	set("parallel", "ParallelizationFactor", c.Parallel, nil)
	set("filter", "FilterCriteria", object{"Filters": filters}, object{})
	set("tumbling-window", "TumblingWindowInSeconds", c.TumblingWindow.Seconds(), nil)
	set("retries", "MaximumRetryAttempts", c.Retries, noLimit)
	set("max-age", "MaximumRecordAgeInSeconds", c.MaxAge.Seconds(), noLimit)
	set("bisect", "BisectBatchOnFunctionError", c.Bisect, nil)
	set("partial-failures", "FunctionResponseTypes", responseTypes, nil)
	set("on-failure", "DestinationConfig", destination(c.OnFailure), destination(""))
	return changes
}
