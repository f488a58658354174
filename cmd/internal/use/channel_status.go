package use

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"shardstream/admin/lag"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/columns"
	"shardstream/internal/loss"
	"shardstream/internal/parallel"
	"shardstream/internal/text"
	"shardstream/stream"
)

// channelRow is a channel as --json prints it. Without the right DescribeChannel, list omits the members
// from destination on.
type channelRow struct {
	Name    string `json:"name"`
	Status  string `json:"status"`
	Standby bool   `json:"standby,omitempty"` // known only together with the progress
	Reason  string `json:"reason,omitempty"`
	Stream  string `json:"stream"`
	Created string `json:"created"`
	ARN     string `json:"arn"`

	Destination string       `json:"destination,omitempty"` // s3://BUCKET or NAMESPACE.TABLE
	KeyTemplate string       `json:"keyTemplate,omitempty"`
	Schema      string       `json:"schema,omitempty"` // REGISTRY/NAME
	Format      string       `json:"format,omitempty"`
	Compression string       `json:"compression,omitempty"`
	Freshness   int32        `json:"freshnessSeconds,omitempty"`
	DeadLetters string       `json:"deadLetters,omitempty"` // s3://BUCKET/PREFIX
	Role        string       `json:"role,omitempty"`
	Progress    *lag.Channel `json:"progress,omitempty"`
	Problem     string       `json:"problem,omitempty"`
}

func channelRowOf(c *sdk.Channel) *channelRow {
	r := &channelRow{
		Name: *c.ChannelName, Status: string(c.ChannelStatus), Reason: aws.ToString(c.ChannelStatusReason), ARN: *c.ChannelARN,
		Created: text.Time(c.ChannelCreationTimestamp.UnixMilli()), Role: *c.ServiceExecutionRoleARN, Progress: c.Progress,
		Standby: c.Progress != nil && c.Progress.Standby,
	}
	for _, s := range c.StreamConfigurationList { // there is one
		r.Stream, r.Format = path.Base(*s.StreamARN), flagWord(s.RecordConfiguration.RecordFormatType)
		_, r.Schema, _ = strings.Cut(aws.ToString(s.RecordConfiguration.GSRSchemaARN), ":schema/")
	}
	url := func(bucketARN *string) string { return "s3://" + (*bucketARN)[strings.LastIndex(*bucketARN, ":")+1:] }
	if d := c.S3DestinationConfiguration; d != nil {
		s, dead := d.StorageConfiguration, d.DeadLetterQueueS3Configuration
		r.Destination = url(s.BucketARN)
		r.KeyTemplate = aws.ToString(s.OutputKeyTemplate)
		r.Compression = flagWord(s.CompressionType)
		r.Freshness = *d.DataFreshnessInSeconds
		r.DeadLetters = url(dead.BucketARN) + "/" + aws.ToString(dead.ErrorOutputPrefix)
	}
	if d := c.S3TablesDestinationConfiguration; d != nil {
		for _, t := range d.S3TablesConfigurationList { // there is one
			r.Destination, r.Compression = *t.Namespace+"."+*t.TableName, flagWord(t.CompressionType)
		}
		dead := d.DeadLetterQueueS3Configuration
		r.Freshness = *d.DataFreshnessInSeconds
		r.DeadLetters = url(dead.BucketARN) + "/" + aws.ToString(dead.ErrorOutputPrefix)
	}
	r.Problem = r.problem(io.Discard)
	return r
}

// problem returns the channel's troubles except for its warning, or "". w is as for cli.Advice.
//
// Reason is a warning while the channel still delivers. In any other status, it says why the channel has failed, and comes
// first, because even AWS reports it.
func (r *channelRow) problem(w io.Writer) string {
	if r.Reason != r.warning() {
		return r.Reason
	}
	if r.Progress == nil {
		return ""
	}
	troubles := slices.DeleteFunc(slices.Clone(r.Progress.Troubles), func(t lag.Trouble) bool { return t.Reason == lag.Warning })
	return troublesLine(w, troubles)
}

// delay returns why a wait for the channel may have timed out, or "". It falls back to the last error, because a recent failure
// does not count as a trouble yet.
func (r *channelRow) delay() string {
	if p := r.Progress; p != nil && p.Failures > 0 {
		return cmp.Or(r.Problem, p.Error)
	}
	return r.Problem
}

// warning returns what a channel that still delivers has noticed at its destination, or "".
func (r *channelRow) warning() string {
	if r.Status != "ACTIVE" && r.Status != "UPDATING" {
		return ""
	}
	return r.Reason
}

type channelListCmd struct {
	connect.EndpointFlags
	cli.JSONFlag
}

func (channelListCmd) Help() string {
	return `WAITING counts the records that are not delivered yet, and OLDEST is the age of the oldest. An age up to the
channel's freshness is normal. '-' means that the endpoint is not Shardstream, or that you lack the permission DescribeChannel.

Examples:
  shardstream channel list
  shardstream channel list --json | jq -r '.channels[] | select(.progress.failures > 0) | .name'`
}

func (c *channelListCmd) Run(e *cli.Env) error {
	client, err := c.Client(e.Ctx)
	if err != nil {
		return err
	}
	all, err := sdk.ListChannels(e.Ctx, client)
	if err != nil {
		return err
	}
	rows := []*channelRow{}
	for _, ch := range all {
		r := &channelRow{
			Name: *ch.ChannelName, Status: string(ch.ChannelStatus), Reason: aws.ToString(ch.ChannelStatusReason),
			Created: text.Time(ch.ChannelCreationTimestamp.UnixMilli()), ARN: *ch.ChannelARN,
		}
		for _, s := range ch.Streams { // there is one
			r.Stream = path.Base(*s.StreamARN)
		}
		rows = append(rows, r)
	}
	parallel.Each(rows, askedAtOnce, func(_ int, r *channelRow) {
		if ch, err := sdk.FindChannel(e.Ctx, client, r.ARN); err == nil {
			*r = *channelRowOf(ch)
		}
	})
	if e.Ctx.Err() != nil {
		return e.Ctx.Err()
	}
	const header = "NAME\tSTATUS\tSTREAM\tDESTINATION\tDELIVERED\tDEAD\tWAITING\tOLDEST\tPROBLEM"
	return cli.PrintList(e, c.JSON, "channels", rows, header, func(w io.Writer, r *channelRow) {
		figures := "-\t-\t-\t-"
		if p := r.Progress; p != nil {
			figures = fmt.Sprintf("%s\t%s\t%s\t%v",
				text.Count(p.Records), text.Count(p.DeadLetters), text.Count(p.Lag.Records), cli.AgeOf(p.Lag.Seconds))
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n",
			r.Name, withStandby(r.Status, r.Standby), r.Stream, cli.Dash(r.Destination), figures, text.Printable([]byte(cmp.Or(r.problem(w), r.warning(), "none"))))
	})
}

type channelStatusCmd struct {
	channelFlags
	Wait    bool          `help:"First wait until the channel has finished all records that were put before this command."`
	Timeout time.Duration `default:"20m" help:"How long --wait may take."`
	cli.MissingFlag
	cli.JSONFlag
}

func (channelStatusCmd) Help() string {
	return `--wait can take as long as the channel's freshness. It fails if the destination lacks any of the channel's records, because
they became dead letters or expired. With their number in --accept-loss, it succeeds until the channel misses another record.
Likewise, it fails if a table lacks the values of fields that were not in its schema.

Examples:
  shardstream channel status raw
  shardstream channel status raw --wait --json | jq .progress.records
  shardstream channel status raw --wait --accept-loss 20`
}

func (c *channelStatusCmd) Run(e *cli.Env) error {
	if len(c.AcceptLoss) > 0 && !c.Wait {
		return cli.Usagef("--accept-loss needs --wait")
	}
	ch, err := c.find(e)
	if err != nil {
		return err
	}
	if c.Wait {
		ctx, cancel := context.WithTimeout(e.Ctx, c.Timeout)
		defer cancel()
		if err := ch.AwaitDelivered(ctx); err != nil && ctx.Err() == context.DeadlineExceeded {
			r := channelRowOf(ch)
			return fmt.Errorf("channel %s still has undelivered records after %v: %s", r.Name, c.Timeout,
				cmp.Or(text.Printable([]byte(r.delay())), fmt.Sprintf("its freshness is %v", cli.AgeOf(r.Freshness))))
		} else if err != nil {
			return err
		}
	}
	r := channelRowOf(ch)
	if err := c.Print(e, r, r.print); err != nil || !c.Wait {
		return err
	}
	p := r.Progress
	if missing := p.DeadLetters + p.Expired; missing > 0 {
		err = c.CheckMissing(loss.Records(missing, "the destination of channel %s lacks %s: %s, and %s expired or trimmed before delivery",
			r.Name, text.Plural(missing, "record"), text.Plural(p.DeadLetters, "dead letter"), text.Count(p.Expired)))
	}
	if err == nil && p.UnknownFields > 0 {
		err = c.CheckMissing(loss.Named(fmt.Sprint(p.UnknownFields, "-values"), "the table of channel %s lacks %s of fields that were not in its schema",
			r.Name, text.Plural(p.UnknownFields, "value")))
	}
	return err
}

// shownShards is how many of the shards that lag most channel status prints.
const shownShards = 5

func (r *channelRow) print(table io.Writer) {
	line := cli.DetailLines(table)
	fmt.Fprintf(table, "channel %s: %s, created %s\n", r.Name, withStandby(r.Status, r.Standby), r.Created)
	line("PROBLEM", strings.ReplaceAll(r.problem(table), cli.Advice(table, "'shardstream channel status "+r.Name+"'"), "the output below"))
	line("WARNING", r.warning())
	if r.warning() != "" {
		line("", cli.Advice(table, "Then run: shardstream channel update "+r.Name+" --clear-warning"))
	}
	line("ARN", r.ARN)
	line("stream", fmt.Sprintf("%s, format %s", r.Stream, r.Format))
	line("destination", fmt.Sprintf("%s, compression %s, freshness %v", r.Destination, r.Compression, cli.AgeOf(r.Freshness)))
	line("keys", r.KeyTemplate)
	line("schema", r.schemaText())
	line("role", r.Role)
	p := r.Progress
	if p == nil {
		line("dead letters", r.DeadLetters)
		return
	}
	line("delivered", fmt.Sprintf("%s (%s read, %s written)", text.Plural(p.Records, "record"), text.Bytes(p.BytesIn), text.Bytes(p.BytesOut)))
	line("dead letters", fmt.Sprintf("%s, listed in %s", text.Count(p.DeadLetters), r.DeadLetters))
	if p.DeadLetterReason != "" {
		line("last reason", text.Time(p.DeadLetterMs)+" "+p.DeadLetterReason)
	}
	line("redelivery", redeliveryText(p.Redelivery))
	if p.UnknownFields > 0 {
		line("dropped", fmt.Sprintf("%s of fields that the schema lacked, most recently at %s", text.Plural(p.UnknownFields, "value"), text.Time(p.UnknownMs)))
	}
	if len(p.UnknownNames) > 0 {
		line("unknown fields", strings.Join(p.UnknownNames, ", "))
		line("", "To keep them, add them to the schema's properties. To drop them on purpose, list them in its "+columns.IgnoreKeyword+".")
		line("", cli.Advice(table, "Then run: shardstream channel update "+r.Name+" --schema "+r.Schema))
	}
	if p.Expired > 0 {
		line("LOST", text.Plural(p.Expired, "record")+" expired before delivery")
	}
	if p.DeliveredMs > 0 {
		line("last delivery", strings.TrimSpace(text.Time(p.DeliveredMs)+" "+p.LastObject))
	}
	if p.Error != "" {
		line("last error", text.Time(p.ErrorMs)+" "+p.Error)
	}
	line("waiting", waitingText(p.Lag.Records, len(p.Shards), p.Lag.Seconds))
	for _, s := range p.Shards[:min(len(p.Shards), shownShards)] {
		line("", stream.ShardName(s.Number)+": "+cmp.Or(s.Problem, fmt.Sprintf("%s, %v", text.Plural(s.End-s.Next, "record"), cli.AgeOf(s.Seconds))))
		printOldestRecord(line, r.Stream, s.Number, s.OldestSequence)
	}
}

func (r *channelRow) schemaText() string {
	if p := r.Progress; p != nil && p.SchemaVersion > 0 {
		return fmt.Sprintf("%s, version %d", r.Schema, p.SchemaVersion)
	}
	return r.Schema
}

func waitingText(records uint64, shards int, oldest float64) string {
	if shards == 0 {
		return "nothing"
	}
	return fmt.Sprintf("%s in %s, the oldest for %v", text.Plural(records, "record"), text.Plural(shards, "shard"), cli.AgeOf(oldest))
}
