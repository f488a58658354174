package use

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"shardstream/admin/lag"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/control"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
	"shardstream/stream"
)

// mappingRow is a mapping as --json prints it. Only the console's API supplies the members from lag on.
type mappingRow struct {
	UUID       string              `json:"uuid"`
	Function   string              `json:"function"`
	Stream     string              `json:"stream"`
	State      string              `json:"state"`
	Standby    bool                `json:"standby,omitempty"`
	ARN        string              `json:"arn"`
	LastResult string              `json:"lastResult"`
	Settings   sdk.MappingSettings `json:"settings"` // with the names of Lambda's API
	Problem    string              `json:"problem,omitempty"`

	Lag      *lag.Lag             `json:"lag,omitempty"`
	Progress *lag.MappingProgress `json:"progress,omitempty"`
	Troubles []lag.Trouble        `json:"troubles,omitempty"`
	Unpacks  bool                 `json:"unpacks,omitempty"`
	shards   []lag.Shard
}

// mappingRowOf adds a measurement to a mapping, unless n is nil.
func mappingRowOf(m *sdk.Mapping, n *lag.Consumer) *mappingRow {
	r := &mappingRow{
		UUID: m.UUID, Function: m.Function(), Stream: m.Stream(), State: m.State, ARN: m.EventSourceMappingArn,
		LastResult: m.LastProcessingResult, Settings: m.MappingSettings, Standby: m.ShardstreamStandby,
	}
	if n != nil && n.Mapping != nil {
		r.Lag, r.shards = n.Lag, n.Shards
		r.Troubles, r.Problem = n.Troubles, problemOf(n)
		r.Progress, r.Unpacks = n.Mapping.Progress, n.Mapping.Unpacks
	}
	if problem, ok := strings.CutPrefix(r.LastResult, "PROBLEM: "); ok && r.Progress == nil {
		r.Problem = cmp.Or(r.Problem, problem)
	}
	return r
}

type mappingListCmd struct {
	connect.EndpointFlags
	Stream string `env:"-" placeholder:"NAME" help:"Only the mappings of this stream."`
	cli.JSONFlag
}

func (mappingListCmd) Help() string {
	return `LAG counts the records that a mapping has not finished, and OLDEST is the age of the oldest. '-' means that the
endpoint does not serve the console's API, or that you lack the permission lambda:GetEventSourceMapping. In a large cluster,
only 'shardstream mapping describe' has the totals.

Examples:
  shardstream mapping list
  shardstream mapping list --stream orders --json | jq -r '.mappings[] | select(.problem) | .uuid'`
}

func (c *mappingListCmd) Run(e *cli.Env) error {
	client, err := c.Client(e.Ctx)
	if err != nil {
		return err
	}
	only, _ := control.ParseStreamARN(c.Stream)
	all, err := sdk.ListMappings(e.Ctx, client, only)
	if err != nil {
		return err
	}
	consumers, _, _ := sdk.ListConsumers(e.Ctx, client, only) // the list works without the figures
	measured, rows := make(map[string]*lag.Consumer), []*mappingRow{}
	for _, n := range consumers {
		if n.Kind == lag.Mapping {
			measured[n.Name] = n
		}
	}
	for _, m := range all {
		rows = append(rows, mappingRowOf(m, measured[m.UUID]))
	}
	const header = "UUID\tFUNCTION\tSTREAM\tSTATE\tHANDLED\tDISCARDED\tLAG\tOLDEST\tPROBLEM"
	return cli.PrintList(e, c.JSON, "mappings", rows, header, func(w io.Writer, r *mappingRow) {
		totals, behind := "-\t-", "-\t-"
		if p := r.Progress; p != nil {
			totals = text.Count(p.Handled) + "\t" + text.Count(p.Discarded)
		}
		if r.Lag != nil {
			behind = lagColumns(r.Lag)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n",
			r.UUID, r.Function, r.Stream, withStandby(r.State, r.Standby), totals, behind, text.Printable([]byte(cmp.Or(r.Problem, "none"))))
	})
}

type mappingDescribeCmd struct {
	mappingFlags
	cli.JSONFlag
}

func (mappingDescribeCmd) Help() string {
	return `Lag, totals, errors and failure records come from the console's API. Without it, the command shows the rest.

Examples:
  shardstream mapping describe charge
  shardstream mapping describe charge --json | jq .lag.records`
}

func (c *mappingDescribeCmd) Run(e *cli.Env) error {
	m, err := c.find(e)
	if err != nil {
		return err
	}
	n, err := m.Measure(e.Ctx)
	if err != nil && c.Endpoint != "aws" {
		fmt.Fprintf(e.Stderr, "note: lag and totals are unknown: %v. "+
			"An operator can run 'shardstream consumers describe %s --broker HOST:PORT'\n", err, m.UUID)
	}
	r := mappingRowOf(m, n)
	return c.Print(e, r, r.print)
}

func (r *mappingRow) print(w io.Writer) {
	line, s := cli.DetailLines(w), r.Settings
	fmt.Fprintf(w, "mapping %s: %s\n", r.UUID, withStandby(r.State, r.Standby))
	line("PROBLEM", r.Problem)
	printAdvice(func(_, do string) {
		line("do", strings.Replace(do, "'shardstream mapping describe "+r.UUID+"'", "the output below", 1))
	}, r.Troubles)
	if r.Problem != "" {
		printStuckRecords(line, r.UUID, r.Stream, r.shards, shownShards)
	}
	line("ARN", r.ARN)
	line("function", r.Function)
	from := flagWord(s.StartingPosition)
	if s.StartingPositionTimestamp != 0 {
		from = text.Time(int64(s.StartingPositionTimestamp * 1000))
	}
	line("stream", r.Stream+", from "+from)
	line("batches", fmt.Sprintf("up to %s, window %v, %d at a time for each shard",
		text.Plural(s.BatchSize, "record"), cli.AgeOf(s.MaximumBatchingWindowInSeconds), s.ParallelizationFactor))
	if r.Unpacks {
		line("aggregates", "unpacked: the function gets the KPL's user records")
	}
	for _, f := range s.FilterCriteria.Filters {
		line("filter", f.Pattern)
	}
	if s.TumblingWindowInSeconds > 0 {
		line("tumbling window", cli.AgeOf(s.TumblingWindowInSeconds).String())
	}
	line("retries", retryRules(s))
	line("on failure", s.DestinationConfig.OnFailure.Destination)
	line("last result", r.LastResult)
	printMappingProgress(line, r.Progress)
	if r.Lag == nil {
		return
	}
	behind := slices.DeleteFunc(r.shards, func(s lag.Shard) bool { return s.Lag == nil || s.Lag.Records == 0 })
	line("waiting", waitingText(r.Lag.Records, len(behind), r.Lag.Seconds))
	for _, s := range lag.FurthestBehind(behind) {
		figures := fmt.Sprintf("%s: %s, %v", stream.ShardName(s.Number), text.Plural(s.Lag.Records, "record"), cli.AgeOf(s.Lag.Seconds))
		line("", strings.TrimSuffix(figures+": "+s.Error, ": "))
	}
}

func retryRules(s sdk.MappingSettings) string {
	rules := "no limit"
	if s.MaximumRetryAttempts >= 0 {
		rules = fmt.Sprint("at most ", s.MaximumRetryAttempts)
	}
	if s.MaximumRecordAgeInSeconds > 0 {
		rules += fmt.Sprint(", up to an age of ", cli.AgeOf(s.MaximumRecordAgeInSeconds))
	}
	if s.BisectBatchOnFunctionError {
		rules += ", with bisection"
	}
	if len(s.FunctionResponseTypes) > 0 {
		rules += ", with partial failures"
	}
	return rules
}

// printMappingProgress prints nothing if p is nil.
func printMappingProgress(line func(name, value string), p *lag.MappingProgress) {
	if p == nil {
		return
	}
	line("records", fmt.Sprintf("%s handled, %s filtered out, %s discarded",
		text.Count(p.Handled), text.Count(p.Filtered), text.Count(p.Discarded)))
	if p.NotJSON > 0 {
		line("not JSON", text.Count(p.NotJSON)+" of the records that were filtered out")
	}
	if p.Skipped > 0 {
		line("skipped", text.Plural(p.Skipped, "record")+", by rewinds")
	}
	line("last success", text.Time(p.HandledMs))
	if p.Expired > 0 {
		line("LOST", text.Plural(p.Expired, "record")+" expired before delivery")
	}
	if p.Error != "" {
		line("last error", text.Time(p.ErrorMs)+" "+p.Error)
	}
	for _, f := range p.FailureRecords {
		line("failure record", f.Record)
	}
}
