package use

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/alecthomas/kong"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/lambda"
	"github.com/aws/aws-sdk-go-v2/service/lambda/types"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/values"
)

// MappingCmd is `shardstream mapping`.
type MappingCmd struct {
	Create   mappingCreateCmd   `cmd:"" help:"Call a function with the records of a stream, and print the mapping's UUID."`
	List     mappingListCmd     `cmd:"" help:"List the mappings and their lag."`
	Describe mappingDescribeCmd `cmd:"" aliases:"status" help:"Show a mapping's settings, lag, totals, last error, failing batches and last failure records."`
	Update   mappingUpdateCmd   `cmd:"" help:"Change a mapping's settings. It keeps its checkpoints."`
	Skip     mappingSkipCmd     `cmd:"" help:"Discard the batch on which a mapping is stuck."`
	Pause    mappingPauseCmd    `cmd:"" help:"Stop a mapping's calls. It keeps its checkpoints."`
	Resume   mappingResumeCmd   `cmd:"" help:"Let a paused mapping continue."`
	Delete   mappingDeleteCmd   `cmd:"" help:"Delete a mapping and its checkpoints. Its stream keeps its records."`
}

func (MappingCmd) Help() string {
	return `An event source mapping calls a Lambda handler with batches of a stream's records, in order for each partition key.
The gateway's flags name the functions: --function or --delivery-roles. 'shardstream consumers rewind' moves a paused mapping.
These commands use Lambda's API. With --endpoint aws they call AWS.

Examples:
  shardstream mapping create charge orders --from trim-horizon
  shardstream mapping describe charge
  shardstream mapping list`
}

// mappingFlags name a mapping and its endpoint.
type mappingFlags struct {
	Mapping string `arg:"" help:"UUID or ARN of the mapping, or the name of a function that has only one mapping."`
	connect.EndpointFlags
}

func (f mappingFlags) find(e *cli.Env) (*sdk.Mapping, error) {
	m, err := connect.Find(e, f.EndpointFlags, f.Mapping, sdk.FindMapping)
	if err == nil {
		noteChosenMapping(e, f.Mapping, m.UUID, m.Function())
	}
	return m, err
}

// namesMappingExactly reports whether the name by which a mapping was found has its UUID, or its function with the qualifier.
func namesMappingExactly(name, id, function string) bool {
	return strings.HasSuffix(name, id) || strings.HasSuffix(name, function)
}

// noteChosenMapping tells the user if a function's name has selected the mapping of a version or an alias.
func noteChosenMapping(e *cli.Env, name, id, function string) {
	if !namesMappingExactly(name, id, function) {
		fmt.Fprintf(e.Stderr, "note: %s has no mapping of its own, so this command uses mapping %s of %s\n", name, cli.Cell(id), cli.Cell(function))
	}
}

type mappingCreateCmd struct {
	Function string `arg:"" help:"Name or ARN of the function."`
	sourceFlags
	connect.EndpointFlags
	Paused bool `env:"-" help:"Make no calls until 'shardstream mapping resume'."`
	DryRun bool `env:"-" group:"Filters:" help:"Create nothing. Show how many of the newest records would pass the filters, and why the others would not."`
	Last   int  `env:"-" placeholder:"N" want:"1 to 100000" group:"Filters:" help:"With --dry-run, how many records to try, up to 100000 (default: 1000)."`

	BatchSize      int           `default:"100" env:"-" placeholder:"N" want:"1 to 10000" group:"Batches:" help:"Maximum number of records in one call, up to 10000 (${default})."`
	BatchWindow    time.Duration `env:"-" placeholder:"DURATION" want:"whole seconds from 0s to 5m" group:"Batches:" help:"How long to wait for a full batch, up to 5m (default: do not wait)."`
	Parallel       int           `default:"1" env:"-" placeholder:"N" want:"1 to 10" group:"Batches:" help:"Concurrent calls per shard, up to 10. Records with the same partition key stay in order (${default})."`
	Filter         []string      `sep:"none" env:"-" placeholder:"PATTERN" group:"Filters:" help:"Pass only the records that match this JSON pattern. Repeat the flag for alternatives."`
	TumblingWindow time.Duration `env:"-" placeholder:"DURATION" want:"whole seconds from 0s to 15m" group:"Batches:" help:"Pass a state from call to call within windows of this length, up to 15m."`

	Retries         *int          `env:"-" placeholder:"N" want:"0 to 10000" group:"Failures:" help:"Discard a batch after this many retries (default: no limit)."`
	MaxAge          time.Duration `env:"-" placeholder:"DURATION" want:"whole seconds from 1m to 7d" group:"Failures:" help:"Discard the records that are older than this, from 1m to 168h (default: no limit)."`
	Bisect          bool          `env:"-" group:"Failures:" help:"Split a failed batch in two, to find the record that fails."`
	PartialFailures bool          `env:"-" group:"Failures:" help:"Read batchItemFailures in the function's response (ReportBatchItemFailures)."`
	OnFailure       string        `env:"-" placeholder:"DESTINATION" group:"Failures:" help:"Where to put a failure record for each discarded batch: a stream's name, s3://BUCKET, or an ARN."`
	cli.JSONFlag
}

func (mappingCreateCmd) Help() string {
	return `Without --retries or --max-age, a batch that always fails blocks its shard until its records expire.

Examples:
  shardstream mapping create charge orders --from trim-horizon
  shardstream mapping create ship orders --retries 3 --bisect --on-failure failed-orders
  shardstream mapping create alert orders --filter '{"data": {"total": [{"numeric": [">", 1000]}]}}'
  shardstream mapping create ship orders --filter '{"data": {"status": ["paid"]}}' --dry-run`
}

func (c *mappingCreateCmd) Run(e *cli.Env, command *kong.Context) error {
	source, from, err := c.source(e, command)
	if err := cmp.Or(err, c.check()); err != nil {
		return err
	}
	client, err := c.Client(e.Ctx)
	if err != nil {
		return err
	}
	if c.DryRun {
		return c.dryRun(e, client, source)
	}
	streamARN, err := c.awaitSource(e, client, source, "mapping")
	if err != nil {
		return err
	}
	m, err := sdk.CreateMapping(e.Ctx, client, c.input(streamARN, from), c.Standby)
	if m != nil {
		err = excuseDenied(e, "mapping", err)
	}
	switch {
	case err != nil && c.Endpoint != "aws" && strings.Contains(err.Error(), "Function does not exist"):
		return fmt.Errorf("the gateway does not know the function %s: start it with --function %[1]s=URL, "+
			"or add the function to its --delivery-roles", c.Function)
	case err != nil:
		return err
	}
	return c.Printf(e, mappingRowOf(m, nil), "%s", m.UUID)
}

func (c *mappingCreateCmd) check() error {
	if c.Last != 0 && !c.DryRun {
		return cli.Usagef("--last goes with --dry-run; --from sets where a mapping starts")
	}
	return checkFailureDestination(c.OnFailure)
}

func checkFailureDestination(to string) error {
	if to != "" && !arn.IsARN(to) && !cli.ValidName(strings.TrimPrefix(to, "s3://")) {
		return cli.Usagef("--on-failure %s: want a stream's name, s3://BUCKET without a path, or an ARN", to)
	}
	return nil
}

// input returns the request for a mapping of the stream with the ARN source.
func (c *mappingCreateCmd) input(source arn.ARN, from values.StreamPosition) *lambda.CreateEventSourceMappingInput {
	kind, at := sdk.StartOf(from)
	in := &lambda.CreateEventSourceMappingInput{
		FunctionName:                   &c.Function,
		EventSourceArn:                 new(source.String()),
		StartingPosition:               types.EventSourcePosition(kind),
		StartingPositionTimestamp:      at,
		Enabled:                        new(!c.Paused),
		BatchSize:                      new(int32(c.BatchSize)),
		MaximumBatchingWindowInSeconds: new(int32(c.BatchWindow.Seconds())),
		ParallelizationFactor:          new(int32(c.Parallel)),
		TumblingWindowInSeconds:        new(int32(c.TumblingWindow.Seconds())),
		BisectBatchOnFunctionError:     &c.Bisect,
		MaximumRetryAttempts:           new(int32(*cmp.Or(c.Retries, new(noLimit)))),
		MaximumRecordAgeInSeconds:      new(cmp.Or(int32(c.MaxAge.Seconds()), noLimit)),
		FunctionResponseTypes:          sdk.ResponseTypes(c.PartialFailures),
	}
	if len(c.Filter) > 0 {
		in.FilterCriteria = sdk.FilterCriteria(c.Filter)
	}
	if c.OnFailure != "" {
		in.DestinationConfig = sdk.FailureDestination(failureARN(c.OnFailure, source))
	}
	return in
}

// noLimit stands for unlimited retries or an unlimited record age in Lambda's API.
const noLimit = -1

// failureARN returns the ARN for a value of --on-failure, or "" if that is empty. A stream's name becomes the ARN of an SQS
// queue, which Lambda's API accepts as a destination. A gateway writes to the stream with that queue's name.
func failureARN(to string, source arn.ARN) string {
	if bucket, ok := strings.CutPrefix(to, "s3://"); ok {
		to = arn.ARN{Partition: source.Partition, Service: "s3", Resource: bucket}.String()
	} else if to != "" && !arn.IsARN(to) {
		source.Service, source.Resource = "sqs", to
		to = source.String()
	}
	return to
}

// mappingSwitch has what pause and resume share.
type mappingSwitch struct {
	mappingFlags
	cli.JSONFlag
}

func (c *mappingSwitch) set(e *cli.Env, enabled bool, result string) error {
	m, err := c.find(e)
	if err != nil {
		return err
	}
	if err := m.Update(e.Ctx, &lambda.UpdateEventSourceMappingInput{Enabled: &enabled}); err != nil {
		return err
	}
	return c.Printf(e, mappingRowOf(m, nil), "mapping %s %s", m.UUID, result)
}

type mappingPauseCmd struct{ mappingSwitch }

func (mappingPauseCmd) Help() string {
	return `Waits until the mapping is Disabled. Its records continue to expire meanwhile.

Examples:
  shardstream mapping pause charge`
}

func (c *mappingPauseCmd) Run(e *cli.Env) error { return c.set(e, false, "paused") }

type mappingResumeCmd struct{ mappingSwitch }

func (mappingResumeCmd) Help() string {
	return `Examples:
  shardstream mapping resume charge`
}

func (c *mappingResumeCmd) Run(e *cli.Env) error { return c.set(e, true, "resumed") }

type mappingDeleteCmd struct {
	mappingFlags
	removalFlags
}

func (mappingDeleteCmd) Help() string {
	return `Waits until the mapping is gone. To keep its position, pause it instead.

Examples:
  shardstream mapping delete charge`
}

func (c *mappingDeleteCmd) Run(e *cli.Env) error {
	m, err := connect.Find(e, c.EndpointFlags, c.Mapping, sdk.FindMapping)
	if err != nil {
		return err
	}
	// A repeated deletion of a function's mapping must not go on to the mapping of one of its aliases.
	if !namesMappingExactly(c.Mapping, m.UUID, m.Function()) {
		return fmt.Errorf("there is no mapping %s, but there is a mapping %s: to delete that, give its full name", c.Mapping, m.Function())
	}
	loss := fmt.Sprintf("This permanently deletes mapping %s of function %s at %s, with its checkpoints. To keep them, pause the mapping instead",
		m.UUID, m.Function(), c.Endpoint)
	return c.remove(e, "mapping", m.UUID, m.EventSourceMappingArn, loss, m.Delete)
}
