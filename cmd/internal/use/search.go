package use

import (
	"time"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/sdk"
)

// SearchCmd is `shardstream search`.
type SearchCmd struct {
	StreamName string `arg:"" name:"stream" help:"Name or ARN of the stream."`
	Text       string `arg:"" optional:"" help:"Text that the data must contain, in upper or lower case."`
	connect.EndpointFlags
	From string `default:"trim-horizon" aliases:"since" env:"-" placeholder:"POSITION" help:"Where to start: trim-horizon (the oldest record), or a time such as 10m or 2026-01-31T12:00:00Z (${default})."`
	selectionFlags
	Regexp   string `env:"-" placeholder:"RE" help:"Regular expression that the data must match."`
	Where    string `env:"-" placeholder:"CONDITION" help:"Condition on JSON data, such as 'user.id = 7' or 'items[*].price > 10 and status != paid'."`
	Pattern  string `env:"-" placeholder:"JSON" help:"JSON pattern as in EventBridge, such as '{\"status\":[\"failed\"]}'."`
	Sequence string `env:"-" placeholder:"NUMBER" help:"Find the record with this sequence number."`
	Count    int64  `short:"n" aliases:"limit" env:"-" placeholder:"N" want:"at least 1" help:"Stop after N matches."`
	Continue string `env:"-" placeholder:"TOKEN" help:"Continue a search that has stopped and printed this token. Keep its other flags."`
	Format   string `enum:"lines,json" default:"lines" env:"-" help:"lines: the data and a line end. json: an object with partition key, sequence number, shard, arrival time and data (${default})."`
	cli.JSONFlag
	GiveUpAfter time.Duration `default:"1m" env:"-" help:"How long search waits for a gateway or a shard that does not answer (${default})."`
	Quiet       bool          `short:"q" env:"-" help:"Print no progress and no summary."`
}

func (SearchCmd) Help() string {
	return `The gateway reads the stream, also from the archive, and looks into KPL aggregates and gzip. A record must meet all
conditions. Matches go to stdout as in tail, and the summary to stderr. After Ctrl-C or --count, search prints how to
continue. If a shard can't be read, the exit status is 1. AWS has no search: use tail there.

Examples:
  shardstream search orders 4711
  shardstream search orders --where 'user.id = 7' --from 2h
  shardstream search orders --key customer-7 --json > customer-7.jsonl
  shardstream search orders --pattern '{"status":["failed"]}' -n 20
  shardstream search logs --regexp 'timeout after \d+ ms' --from yesterday --until today`
}

func (c *SearchCmd) Run(e *cli.Env, command *kong.Context) error {
	if err := refuseRepeats(command); err != nil {
		return err
	}
	s := &sdk.Search{
		Text: c.Text, Regexp: c.Regexp, Where: c.Where, Pattern: c.Pattern, Sequence: c.Sequence,
		JSON: c.JSON || c.Format == "json", Count: c.Count, GiveUpAfter: c.GiveUpAfter, Log: e.Stderr, Quiet: c.Quiet,
	}
	from, err := parseStart(c.From)
	switch {
	case err != nil:
		return err
	case from.IsSequence():
		return cli.Usagef("--from takes a time: use --sequence for this record, or 'shardstream tail --from' to read on from it")
	case from == sdk.Latest:
		return cli.Usagef("--from %s: search reads stored records; 'shardstream tail' prints new ones", c.From)
	}
	s.From = from.Time()
	if s.Selection, err = c.selection(s.From); err != nil {
		return err
	}
	if c.Continue != "" {
		if err := s.Continue(c.Continue); err != nil {
			return cli.Usagef("--continue: %v", err)
		}
	}
	if s.Client, err = c.Client(e.Ctx); err != nil {
		return err
	}
	if s.Stream, err = sdk.StreamName(e.Ctx, s.Client, c.StreamName); err != nil {
		return err
	}
	return s.Run(e.Ctx, e.Stdout)
}
