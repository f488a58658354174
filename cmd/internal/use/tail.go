package use

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/recordfilter"
	"shardstream/internal/text"
	"shardstream/internal/values"
)

// TailCmd is `shardstream tail`.
type TailCmd struct {
	StreamName string `arg:"" name:"stream" help:"Name or ARN of the stream."`
	connect.EndpointFlags
	Last           int    `env:"-" placeholder:"N" group:"Which records:" help:"Start with the N newest records of all shards together."`
	From           string `aliases:"since" placeholder:"POSITION" group:"Which records:" help:"Where to start: trim-horizon (the oldest record), latest (new records only), a time such as 10m or 2026-01-31T12:00:00Z, a sequence number, or after:SEQUENCE (default: latest, or trim-horizon with --no-follow)."`
	selectionFlags `group:"Which records:"`
	conditionFlags `group:"Which records:"`
	Follow         bool   `short:"f" env:"-" group:"Which records:" help:"Print new records until Ctrl-C. This is the default."`
	NoFollow       bool   `group:"Which records:" help:"Print the stored records, and stop at the end of every shard."`
	Count          int64  `short:"n" placeholder:"N" group:"Which records:" help:"Stop after N records."`
	Format         string `enum:"lines,json" default:"lines" group:"Output:" help:"lines: the data and a line end. json: an object with partition key, sequence number, shard, arrival time and data (${default})."`
	cli.JSONFlag   `group:"Output:"`
	Quiet          bool          `short:"q" env:"-" group:"Output:" help:"Print no progress, only warnings and errors."`
	Deaggregate    bool          `env:"-" group:"Output:" help:"Print the records inside KPL aggregates. --key implies this."`
	Gunzip         bool          `env:"-" group:"Output:" help:"Decompress records that are compressed with gzip."`
	PollInterval   time.Duration `default:"200ms" group:"Speed and retries:" help:"Pause after an empty response from a shard (${default}). AWS allows 5 calls per second and shard."`
	GiveUpAfter    time.Duration `env:"-" placeholder:"DURATION" want:"at least 0" group:"Speed and retries:" help:"Exit with status 1 if a shard is unreadable for this long. By default, tail names the cause and waits."`
	Batch          int32         `default:"10000" env:"-" want:"1 to 10000" group:"Speed and retries:" help:"Maximum number of records in one GetRecords, 1 to 10000 (${default})."`
	// Limit is refused, because a script that means the parameter of GetRecords must not silently get fewer records.
	Limit *string `hidden:"" env:"-"`
}

func (TailCmd) Help() string {
	return `Reads all shards at once and follows them through splits and merges. It reads a child shard only after its parents, so
records with the same partition key keep their order. Records of different shards have no order, except those of --last.
On a terminal, control characters appear as text. In a pipe or a file, the bytes are exact.
A text, --where, --pattern and --regexp select records as in search, and imply --deaggregate and --gunzip.
To load the output of --json into a stream, use 'shardstream put --format export'.

Examples:
  shardstream tail logs
  shardstream tail orders --last 10
  shardstream tail orders --where 'status = failed'
  shardstream tail orders --from 1h --until 30m --key customer-7
  shardstream tail orders --no-follow > orders.txt
  shardstream tail orders --from 2026-01-31T12:00:00Z --json | jq -r .partitionKey`
}

func (c *TailCmd) Run(e *cli.Env, command *kong.Context) error {
	if err := refuseRepeats(command); err != nil {
		return err
	}
	if c.Follow && c.NoFollow {
		return cli.Usagef("--follow and --no-follow can't be used together")
	}
	if c.Limit != nil {
		return cli.Usagef("--limit is ambiguous: -n %s stops after that many records, and --batch %[1]s sets the size of one GetRecords", *c.Limit)
	}
	return c.read(e, "tail", nil)
}

// start returns the value of --from, or its default.
func (c *TailCmd) start() string {
	if c.NoFollow {
		return cmp.Or(c.From, "trim-horizon")
	}
	return cmp.Or(c.From, "latest")
}

// read runs the tail. command is its name in messages. visit is set only for search --count-by, and then gets each JSON value
// instead of the output.
func (c *TailCmd) read(e *cli.Env, command string, visit sdk.Visitor) (err error) {
	t := &sdk.Tail{
		Endpoint: c.Endpoint, Last: c.Last, NoFollow: c.NoFollow, Deaggregate: c.Deaggregate, Gunzip: c.Gunzip,
		JSON: c.JSON || c.Format == "json", Command: command, Quiet: c.Quiet,
		Visit: visit, SplitJSON: visit != nil,
		Count: c.Count, PollInterval: c.PollInterval, GiveUpAfter: c.GiveUpAfter, Limit: c.Batch, Log: e.Stderr,
	}
	if t.From, err = cli.ParsePosition("--from", c.start()); err != nil {
		return err
	}
	if c.conditionFlags != (conditionFlags{}) {
		if t.Filter, err = recordfilter.New(recordfilter.Conditions(c.conditionFlags)); err != nil {
			return cli.Usagef("can't use %v", err)
		}
	}
	if t.Selection, err = c.selection(c.conditionFlags, c.From, t.From.At); err != nil {
		return err
	}
	switch {
	case t.Last < 0 || t.Last > sdk.MaxLast:
		return cli.Usagef("--last %d: want 0 to %s; for more records, use --from with a time", t.Last, text.Count(sdk.MaxLast))
	case t.Last > 0 && t.From.Sequence != "":
		return cli.Usagef("--last and --from with a sequence number can't be used together")
	case values.IsSequence(c.Until):
		if err := t.EndAt(c.Until); err != nil {
			return cli.Usagef("--until %s: %v", c.Until, err)
		}
	case t.Last == 0 && t.From == sdk.Latest && c.Until != "" && t.Until.Before(time.Now()):
		return cli.Usagef("--until %s is in the past, but tail starts with new records: add --from or --last, "+
			"or name a later time such as +10m", c.Until)
	}
	ctx := e.Ctx
	if !t.NoFollow && (c.Until == "" || t.Until.After(time.Now())) { // the tail may wait for new records
		ctx = e.UntilOutputCloses()
	}
	err = c.connectAndRun(ctx, t, e.Stdout)
	// Ctrl-C or a closed output is the normal end of a tail without a limit. Any other tail is then incomplete, and fails.
	wasInterrupted := ctx.Err() != nil && (errors.Is(err, context.Cause(ctx)) || errors.Is(err, context.Canceled))
	switch {
	case !wasInterrupted:
		return err
	case !t.NoFollow && c.Until == "" && c.Count == 0: // such a tail has no other end
		return t.Incomplete()
	}
	return cmp.Or(e.Ctx.Err(), cli.ErrOutputClosed)
}

func (c *TailCmd) connectAndRun(ctx context.Context, t *sdk.Tail, w io.Writer) (err error) {
	if t.Client, err = c.Client(ctx); err != nil {
		return err
	}
	if t.Stream, err = sdk.StreamName(ctx, t.Client, c.StreamName); err != nil {
		return err
	}
	return t.Run(ctx, w)
}

// selectionFlags choose the records of tail and search.
type selectionFlags struct {
	Until  string   `env:"-" placeholder:"TIME" help:"Stop after the records that arrived at this time, such as 10m (ago), +10m (from now) or 2026-01-31T13:00:00Z. With a sequence number, read only its shard, and stop after its record."`
	Shard  []string `env:"-" placeholder:"SHARD" help:"Read only this shard, as 3 or shardId-000000000003. Repeatable or comma-separated."`
	Key    *string  `env:"-" placeholder:"KEY" help:"Print only records with this partition key. A final * makes it a prefix."`
	Invert bool     `help:"Print the records that fail --key, the text, --where, --pattern or --regexp, instead of those that pass them all."`
}

// conditionFlags test the data in tail and search. They have the fields of recordfilter.Conditions.
type conditionFlags struct {
	Text    string `arg:"" optional:"" help:"Text that the data must contain, in upper or lower case."`
	Regexp  string `env:"-" placeholder:"RE" help:"Regular expression that the data must match."`
	Where   string `env:"-" placeholder:"CONDITION" help:"Condition on JSON data, such as 'user.id = 7' or 'items[*].price > 10 and status != paid'."`
	Pattern string `env:"-" placeholder:"JSON" help:"JSON pattern as in EventBridge, such as '{\"status\":[\"failed\"]}'."`
}

// refuseRepeats fails if a condition is repeated, because kong would silently use the last one.
func refuseRepeats(command *kong.Context) error {
	seen := map[string]bool{}
	for _, p := range command.Path {
		if p.Flag == nil || !slices.Contains([]string{"key", "where", "regexp", "pattern", "sequence", "count-by"}, p.Flag.Name) {
			continue
		}
		if seen[p.Flag.Name] {
			return cli.Usagef(`--%s is repeated, but takes only one value; --where can join tests with "and" or "or"`, p.Flag.Name)
		}
		seen[p.Flag.Name] = true
	}
	return nil
}

// selection checks the flags. start is the value of --from, and from is its time, if it has one.
func (f selectionFlags) selection(conditions conditionFlags, start string, from time.Time) (s sdk.Selection, err error) {
	s.Invert = f.Invert
	if f.Invert && f.Key == nil && conditions == (conditionFlags{}) {
		return s, cli.Usagef("--invert needs --key, a text, --where, --pattern or --regexp")
	}
	if f.Key != nil {
		s.Key = *f.Key
		if s.Key == "" {
			return s, cli.Usagef("--key is empty: name a partition key, or leave the flag out")
		}
	}
	for _, name := range f.Shard {
		number, err := strconv.ParseUint(strings.TrimPrefix(values.Word(name), "shardid-"), 10, 31)
		if err != nil {
			return s, cli.Usagef("--shard %s: want a number like 3, or an id like shardId-000000000003", name)
		}
		s.Shards = append(s.Shards, uint32(number))
	}
	if f.Until == "" || values.IsSequence(f.Until) {
		return s, nil
	}
	if ahead, ok := strings.CutPrefix(f.Until, "+"); ok {
		var d time.Duration
		d, err = values.Duration(ahead)
		s.Until = time.Now().Add(d)
	} else {
		s.Until, err = values.Time(f.Until, time.Now())
	}
	if err == nil && s.Until.Before(from) {
		err = fmt.Errorf("this is %s, before --from at %s", text.Time(s.Until.UnixMilli()), text.Time(from.UnixMilli()))
	}
	if err != nil {
		return s, cli.Usagef("--until %s: %v", f.Until, err)
	}
	// A day without a time is ambiguous, except in "--from yesterday --until today", which can only mean all of yesterday.
	if values.IsDay(f.Until) && (values.Word(start) != "yesterday" || values.Word(f.Until) != "today") {
		return s, cli.Usagef("--until %s can mean the start or the end of that day: write %sT00:00 or %[2]sT23:59:59.999",
			f.Until, s.Until.Format(time.DateOnly))
	}
	return s, nil
}
