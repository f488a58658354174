package use

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/input"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/jsonmatch"
	"shardstream/internal/membudget"
)

// putHeap is how many bytes of garbage put lets accumulate, because it keeps little of what it allocates.
const putHeap = 32 << 20

// PutCmd is `shardstream put`.
type PutCmd struct {
	StreamName string   `arg:"" name:"stream" help:"Name or ARN of the stream."`
	Files      []string `arg:"" name:"file" optional:"" help:"Files to read, in this order. Without a file, or for -, put reads stdin."`
	formatFlags
	keyFlags     `group:"Partition keys:"`
	Create       int  `aliases:"shards" placeholder:"SHARDS" want:"at least 1" help:"Create the stream with this many shards if it does not exist."`
	CreateStream bool `env:"-" help:"Create the stream in on-demand mode if it does not exist."`
	DryRun       bool `env:"-" help:"Put nothing, and call no server. Show the format, the first records with their keys, and the count."`
	connect.EndpointFlags
	Batch       int           `default:"500" want:"1 to 500" group:"Speed and retries:" help:"Maximum number of records in one PutRecords, 1 to 500 (${default})."`
	Concurrency int           `default:"8" want:"1 to 1000" group:"Speed and retries:" help:"PutRecords calls in flight (${default}; 1 for one shard and no key option). All lines with the same key go through the same sender, in order."`
	GiveUpAfter time.Duration `default:"2m" group:"Speed and retries:" help:"How long put retries a record before it gives up (${default}; no limit if put reads from a pipe)."`
	Quiet       bool          `short:"q" help:"Print no progress and no summary, only warnings and errors."`
	cli.JSONFlag
}

type formatFlags struct {
	Format    string   `enum:"lines,json,csv,export" default:"lines" env:"-" help:"What becomes a record: lines (each line), json (each value), csv (each row, as a JSON object) or export (each record that tail --json, search --json or cluster salvage wrote). Without this flag, put reads lines of text, and refuses input in another format."`
	Separator string   `env:"-" placeholder:"CHARACTER" group:"CSV:" help:"Separator of the cells in CSV, such as ';' or '\\t'. By default, the separator of the header."`
	Columns   []string `env:"-" placeholder:"NAME" group:"CSV:" help:"Names of the columns, for CSV without a header."`
	SkipLines int      `env:"-" placeholder:"N" want:"at least 0" group:"CSV:" help:"Number of lines above the header of each CSV file. By default, put skips a title only if it is unambiguous."`

	DecimalComma []string `env:"-" placeholder:"COLUMN" group:"CSV:" help:"Columns of CSV with numbers such as 1.250,50. put stores 1250.50, which a search can compare."`
	DecimalPoint []string `env:"-" placeholder:"COLUMN" group:"CSV:" help:"The same for numbers such as 1,250.50."`
	Numbers      []string `env:"-" placeholder:"COLUMN" group:"CSV:" help:"Columns of CSV to store as JSON numbers, which numeric patterns and filters need. By default, every cell is a string."`

	SourceStream string `env:"-" placeholder:"NAME" help:"With --format export: load only this stream's records from the file of cluster salvage."`
}

type keyFlags struct {
	KeyJSON      string         `name:"key-json" env:"-" placeholder:"PATH" xor:"key" help:"Use the value at this path as the partition key, such as user.id. Implies --format json."`
	KeyColumn    string         `env:"-" placeholder:"NAME" xor:"key" help:"Use the cell in this column as the partition key. Implies --format csv."`
	PartitionKey string         `placeholder:"KEY" xor:"key" help:"One partition key for all lines: they keep their order, in one shard."`
	Key          string         `env:"-" placeholder:"KEY" xor:"key" help:"Like --partition-key, but put stops if KEY is the name of a field in the first record."`
	KeyField     int            `placeholder:"N" xor:"key" want:"at least 1" help:"Use the Nth field of a line, or the Nth column of CSV, as the partition key, counted from 1."`
	KeySeparator string         `placeholder:"TEXT" help:"Separator between the fields of a line; '\\t' is a tab. If empty, any white space."`
	KeyRegexp    *regexp.Regexp `placeholder:"RE" xor:"key" help:"Use the match of this expression's first group as the partition key, or the whole match if it has no group."`
	KeyRandom    bool           `xor:"key" help:"Use a random partition key for each line: the most even spread, but no order."`
}

func (PutCmd) Help() string {
	return `Each line becomes one record, without its line end. With --format json, each JSON value or element of an array becomes a record. With --format csv, each row becomes a JSON object with the names of the header. With --format export, put restores the partition keys and data of exported records. Records can't be taken back, so try a new file with --dry-run.

The partition key selects the shard, and records with the same key keep their order. Without a --key option the key is a hash of the record, which spreads records evenly. If the stream's record distribution is AUTO, records have no order, and no key without a --key option.

If a line is malformed, is above the stream's record limit, or lacks its key, put names the line, continues, and exits with status 1. Retries keep the order of each partition key. If put can't know whether lines were stored, it stops and names them. Otherwise a put from a pipe waits until an outage ends, also at its start.

After Ctrl-C or SIGTERM, put stops reading, sends the lines that it has read for up to 5 s, says what it has stored, and exits with status 1.

Examples:
  echo hello | shardstream put greetings --create-stream
  shardstream put orders orders.csv --key-column customer --dry-run
  shardstream put orders orders.csv --create 4 --key-column customer
  shardstream put events monday.jsonl tuesday.jsonl --key-json user.id
  gzip -dc events.json.gz | shardstream put events --format json
  shardstream put orders-copy orders.jsonl --format export --create 4
  tail -F access.log | shardstream put logs --key-field 1
  shardstream put clicks clicks.txt --endpoint aws --region eu-central-1`
}

func (c *PutCmd) Run(e *cli.Env, command *kong.Context) error {
	in, err := c.reader(e)
	if err != nil {
		return err
	}
	// The user has chosen no format. With the empty format, the reader takes lines, but refuses input that looks like another
	// format.
	if in.Format == input.Lines && cli.OriginOf(command, "format").Rank == cli.ByDefault {
		if i := slices.IndexFunc(c.Files, hasTableName); i >= 0 {
			return cli.Usagef("%s is named as a table: --format csv puts each row as a JSON object, and --format lines puts each line as it is", c.Files[i])
		}
		in.Format = ""
	}
	// Any --skip-lines, even 0, turns off the search for a title above the header.
	in.Table.HasNoTitle = cli.OriginOf(command, "skip-lines").Rank != cli.ByDefault
	if c.DryRun {
		return c.dryRun(e, in)
	}
	client, err := c.Client(e.Ctx)
	if err != nil {
		return err
	}
	if err := in.Check(); err != nil {
		return err
	}
	p := &sdk.Put{
		Client: client, Endpoint: c.Endpoint, Stream: c.StreamName,
		Batch: c.Batch, Concurrency: c.Concurrency, GiveUpAfter: c.GiveUpAfter, Progress: e.Progress(!c.Quiet), Problems: e.Stderr,
	}
	p.WaitsForEndpoint = readsPipe(in.Files, e.Stdin)
	if p.WaitsForEndpoint && cli.OriginOf(command, "give-up-after").Rank == cli.ByDefault {
		p.GiveUpAfter = 0 // never give up, because the lines from a pipe could not be read a second time
	}
	if err := p.AwaitStream(e.Ctx, c.creation()); e.Ctx.Err() != nil {
		return fmt.Errorf("%w before the first record", sdk.ErrInterrupted)
	} else if err != nil {
		return err
	}
	switch hasKeyOption := c.keyFlags != (keyFlags{}); {
	case p.Auto, c.KeyRandom:
		p.Order = sdk.AnyOrder
	case hasKeyOption, c.Format == input.Export:
		p.Order = sdk.KeyOrder
	default: // the key is a hash of the data, so only identical records share a key, and their order does not matter
		p.Order = sdk.AnyOrder
	}
	if p.Shards == 1 && c.keyFlags == (keyFlags{}) && cli.OriginOf(command, "concurrency").Rank == cli.ByDefault {
		p.Concurrency = 1 // a gateway then stores the lines in their order
	}
	in.Limit, in.Keys.Optional, in.Warn = p.Limit, p.Auto, p.Warn
	if !c.Quiet {
		in.Found = p.ReportFields
	}
	if !c.Quiet && p.Auto && (c.keyFlags != (keyFlags{}) || c.Format == input.Export) {
		fmt.Fprintf(e.Stderr, "stream %s has the record distribution AUTO, so lines with the same key do not keep their order\n", c.StreamName)
	}
	membudget.SetMinHeap(putHeap)
	err = p.Run(e.Ctx, in.Read)
	summary := p.Summary(in.LeftOut.Load())
	if c.JSON {
		err = cmp.Or(err, cli.PrintJSON(e.Stdout, summary))
	} else if !c.Quiet {
		fmt.Fprintln(e.Stderr, summary)
	}
	return err
}

func hasTableName(file string) bool {
	extension := strings.ToLower(filepath.Ext(file))
	return extension == ".csv" || extension == ".tsv"
}

// creation returns the request that creates a missing stream, or nil.
func (c *PutCmd) creation() *kinesis.CreateStreamInput {
	switch {
	case c.Create > 0:
		return &kinesis.CreateStreamInput{StreamName: &c.StreamName, ShardCount: new(int32(c.Create))}
	case c.CreateStream:
		return &kinesis.CreateStreamInput{
			StreamName: &c.StreamName, StreamModeDetails: &types.StreamModeDetails{StreamMode: types.StreamModeOnDemand},
		}
	}
	return nil
}

// reader returns the reader that the flags describe.
func (c *PutCmd) reader(e *cli.Env) (*input.Reader, error) {
	format := c.impliedFormat()
	if err := c.checkKeyFlags(format); err != nil {
		return nil, err
	}
	if err := c.checkTableFlags(format); err != nil {
		return nil, err
	}
	if c.SourceStream != "" && format != input.Export {
		return nil, cli.Usagef("--source-stream goes with --format export")
	}
	if slices.Contains(c.Files, "") {
		return nil, cli.Usagef("a file's name is empty")
	}
	keys, err := c.inputKeys()
	if err != nil {
		return nil, err
	}
	separator, err := c.cellSeparator(format)
	if err != nil {
		return nil, err
	}
	files := c.Files
	if len(files) == 0 {
		files = []string{"-"}
	}
	return &input.Reader{
		Files: files, Stdin: &interruptibleInput{ctx: e.Ctx, in: e.Stdin}, Format: format, Keys: keys, Limit: sdk.MaxRecord, SourceStream: c.SourceStream,
		Table: input.Table{
			Separator: separator, Columns: c.Columns, SkipLines: c.SkipLines,
			DecimalComma: c.DecimalComma, DecimalPoint: c.DecimalPoint, Numbers: c.Numbers,
		},
	}, nil
}

// impliedFormat returns the value of --format, or the format that a key option implies in place of lines.
func (c *PutCmd) impliedFormat() string {
	switch {
	case c.Format == input.Lines && c.KeyJSON != "":
		return input.JSON
	case c.Format == input.Lines && c.KeyColumn != "":
		return input.CSV
	}
	return c.Format
}

func (c *PutCmd) checkKeyFlags(format string) error {
	switch {
	case format == input.Export && c.keyFlags != (keyFlags{}):
		return cli.Usagef("--format export keeps the partition key of each record: leave out the key option")
	case c.KeySeparator != "" && c.KeyField == 0:
		return cli.Usagef("--key-separator goes with --key-field; for CSV, use --separator")
	case c.KeyJSON != "" && format != input.JSON:
		return cli.Usagef("--key-json goes with --format json; for CSV, use --key-column")
	case c.KeyColumn != "" && format != input.CSV:
		return cli.Usagef("--key-column goes with --format csv; for JSON, use --key-json")
	}
	return nil
}

func (c *PutCmd) checkTableFlags(format string) error {
	switch {
	case format != input.CSV && (c.Separator != "" || len(c.Columns) > 0 || c.SkipLines != 0):
		return cli.Usagef("--separator, --columns and --skip-lines go with --format csv")
	case format != input.CSV && len(c.DecimalComma)+len(c.DecimalPoint)+len(c.Numbers) > 0:
		return cli.Usagef("--decimal-comma, --decimal-point and --numbers go with --format csv")
	case slices.ContainsFunc(c.DecimalComma, func(name string) bool { return slices.Contains(c.DecimalPoint, name) }):
		return cli.Usagef("a column can't have both --decimal-comma and --decimal-point")
	}
	return nil
}

// inputKeys returns the source of partition keys that the key options describe.
func (c *PutCmd) inputKeys() (input.Keys, error) {
	keys := input.Keys{
		Fixed: cmp.Or(c.PartitionKey, c.Key), MayBeField: c.Key != "",
		Random: c.KeyRandom, Column: c.KeyColumn, Field: c.KeyField, Separator: c.KeySeparator, Regexp: c.KeyRegexp,
	}
	if keys.Separator == `\t` {
		keys.Separator = "\t"
	}
	if c.KeyJSON != "" {
		path, err := jsonmatch.ParsePath(c.KeyJSON)
		if err != nil {
			return input.Keys{}, cli.Usagef("--key-json: %w", err)
		}
		keys.JSON = &path
	}
	return keys, nil
}

// cellSeparator returns the separator of CSV cells, or "" if the flags name none.
func (c *PutCmd) cellSeparator(format string) (string, error) {
	separator := cmp.Or(c.Separator, c.KeySeparator)
	switch {
	case format != input.CSV || separator == "":
		return "", nil
	case separator == `\t` || strings.EqualFold(separator, "tab"):
		return "\t", nil
	case len(separator) > 1 || strings.ContainsAny(separator, "\"\r\n"):
		return "", cli.Usagef(`separator %q: want one ASCII character that is no quote, such as ';' or '\t'`, separator)
	}
	return separator, nil
}
