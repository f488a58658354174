package use

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/alecthomas/kong"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/sdk"
	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/internal/text"
)

// ChannelCmd is `shardstream channel`.
type ChannelCmd struct {
	Create    channelCreateCmd    `cmd:"" help:"Create a channel from a stream to a bucket or a table, and print its ARN."`
	List      channelListCmd      `cmd:"" help:"List the channels and their lag."`
	Status    channelStatusCmd    `cmd:"" aliases:"describe" help:"Show a channel's settings, lag, totals and last error."`
	Update    channelUpdateCmd    `cmd:"" help:"Change a channel's schema, freshness or logging, or clear its warning."`
	Redeliver channelRedeliverCmd `cmd:"" help:"Deliver the records of a channel's dead letters, after you have fixed their cause."`
	Delete    channelDeleteCmd    `cmd:"" help:"Delete a channel. Its stream and its destination keep their data."`
}

func (ChannelCmd) Help() string {
	return `A channel delivers each record of a stream exactly once, to objects in an S3 bucket or to an Iceberg table.
The gateway's flags name the servers: --delivery-endpoint, --iceberg-catalog or --delivery-roles. Without them,
'shardstream dev' keeps each bucket in the directory DATA-DIR/buckets/BUCKET.
These commands use the Kinesis API. With --endpoint aws they call AWS.

Examples:
  shardstream channel create raw clicks --bucket lake --from trim-horizon --freshness 1s
  shardstream channel status raw --wait
  shardstream channel list`
}

// channelFlags name a channel and its endpoint.
type channelFlags struct {
	Channel string `arg:"" help:"Name, id or ARN of the channel."`
	connect.EndpointFlags
}

func (f channelFlags) find(e *cli.Env) (*sdk.Channel, error) {
	return connect.Find(e, f.EndpointFlags, f.Channel, sdk.FindChannel)
}

type channelCreateCmd struct {
	Name string `arg:"" name:"channel" help:"Name of the new channel."`
	sourceFlags
	Bucket string `required:"" env:"-" placeholder:"NAME" help:"Bucket for the objects, as a name or as s3://BUCKET/PREFIX. With --table it gets only the dead letters."`
	connect.EndpointFlags
	Freshness   time.Duration `default:"5m" want:"whole seconds from 1s to 24h" help:"How long a record may wait for its delivery. A shorter time makes more and smaller files."`
	Format      string        `default:"json" enum:"json,string,byte-array,gsr-json" help:"What the records are: json, string (UTF-8), byte-array, or for tables gsr-json. Other records become dead letters."`
	Compression string        `placeholder:"TYPE" help:"none, gzip or zstd for objects (default: none); none, snappy or zstd for tables (default: zstd)."`

	KeyTemplate  string `placeholder:"TEMPLATE" group:"Objects:" help:"Keys of the objects, such as 'clicks/!{yyyy}-!{MM}-!{dd}/part!{extension:.json}' (default: by channel, date and hour, below kinesis-channel/ or the prefix of --bucket)."`
	StorageClass string `placeholder:"CLASS" group:"Objects:" help:"Storage class of the objects: standard (the default), intelligent-tiering or glacier-ir."`

	Table           string `placeholder:"NAMESPACE.NAME" group:"Iceberg tables:" help:"Deliver to this Iceberg table, which the channel creates."`
	Schema          string `placeholder:"REGISTRY/NAME" group:"Iceberg tables:" help:"The table's JSON Schema: the file REGISTRY/NAME.json in the gateway's --schemas directory, or a Glue ARN."`
	PartitionColumn string `placeholder:"FIELD" group:"Iceberg tables:" help:"The date-time field that partitions the table by hour."`
	TableBucket     string `default:"warehouse" placeholder:"NAME" group:"Iceberg tables:" help:"The catalog's warehouse, or the ARN of an S3 table bucket (${default})."`

	DeadLetterBucket string `placeholder:"NAME" group:"Dead letters and logs:" help:"Bucket or s3://BUCKET/PREFIX for the list of records that can't be delivered (default: the bucket of --bucket)."`
	DeadLetterPrefix string `placeholder:"PREFIX" group:"Dead letters and logs:" help:"Object key prefix for the list of undeliverable records (default: kinesis-channel/errors/NAME/ID/)."`
	Role             string `default:"shardstream" placeholder:"NAME" group:"Permissions and encryption:" help:"Name or ARN of the delivery role, which selects an entry in the gateway's --delivery-roles (${default})."`
	BucketOwner      string `placeholder:"ACCOUNT" group:"Permissions and encryption:" help:"Account that must own the buckets (default: the stream's account). Shardstream does not check 000000000000."`
	KMSKey           string `name:"kms-key" placeholder:"ID" group:"Permissions and encryption:" help:"Let the store encrypt the files with this KMS key."`
	Logging          bool   `group:"Dead letters and logs:" help:"Log each delivery."`
	cli.JSONFlag
}

func (channelCreateCmd) Help() string {
	return `Waits until the channel is ACTIVE, which means that a gateway has checked the destination. If the check fails,
the command prints the reason and deletes the channel. The formats json and string end each record with a newline.

With --bucket s3://BUCKET/PREFIX, the objects go below the prefix, and get an extension such as .json or .json.gz. Without
a prefix, they have AWS's default keys, which lack .json. 'shardstream dev' stores a bucket in DATA-DIR/buckets/BUCKET.

AWS, and a server with --account-limits aws, need an on-demand stream and a freshness of 5 to 15 minutes.

Examples:
  shardstream channel create raw clicks --bucket lake --from trim-horizon --freshness 1s
  shardstream channel create files clicks --bucket s3://lake/clicks
  shardstream channel create packed clicks --bucket lake --compression zstd \
      --key-template 'clicks/day=!{yyyy}-!{MM}-!{dd}/part!{extension:.json.zst}'
  shardstream channel create rows clicks --bucket lake --freshness 1m \
      --table web.clicks --schema web/click --partition-column time`
}

// slowCreation is how long channel create waits before it explains why.
const slowCreation = 5 * time.Second

func (c *channelCreateCmd) Run(e *cli.Env, command *kong.Context) error {
	source, from, err := c.source(e, command)
	if err := cmp.Or(err, c.check()); err != nil {
		return err
	}
	if err := c.applyLocations(); err != nil {
		return err
	}
	if !from.Latest && c.Endpoint == "aws" {
		return cli.Usagef("--from %s: AWS delivers only new records", c.From)
	}
	client, err := c.Client(e.Ctx)
	if err != nil {
		return err
	}
	streamARN, err := c.awaitSource(e, client, source, "channel")
	if err != nil {
		return err
	}
	// The Kinesis API has no field for a channel's starting position, so a tag carries it.
	in := c.input(streamARN)
	switch {
	case from.Oldest:
		in.Tags = map[string]string{delivery.FromTag: "trim-horizon"}
	case !from.Latest:
		in.Tags = map[string]string{delivery.FromTag: from.At.UTC().Format(time.RFC3339Nano)}
	case c.Standby: // without the tag, a standby begins at the trim horizon
		in.Tags = map[string]string{delivery.FromTag: "latest"}
	}
	began, said := time.Now(), ""
	made, err := sdk.CreateChannel(e.Ctx, client, in, c.Standby, func(ch *sdk.Channel) {
		if ch.Progress == nil || time.Since(began) < slowCreation {
			return
		}
		if why := cmp.Or(ch.Progress.Error, "waiting for a gateway without --no-deliver to check the destination"); why != said {
			said = why
			fmt.Fprintf(e.Stderr, "channel %s is still CREATING: %s\n", c.Name, text.Printable([]byte(why)))
		}
	})
	if made != nil {
		err = excuseDenied(e, "channel", err)
	}
	switch {
	case err != nil && c.Endpoint != "aws" && strings.Contains(err.Error(), "Unable to assume"):
		return fmt.Errorf("the gateway does not know the role %s: start it with --delivery-endpoint, "+
			"or give --role with a role of its --delivery-roles", *in.ServiceExecutionRoleARN)
	case err != nil:
		return err
	case made.ChannelStatus == types.ChannelStatusFailed:
		failure := fmt.Errorf("channel %s has failed: %s", c.Name, text.Printable([]byte(aws.ToString(made.ChannelStatusReason))))
		if err := made.Delete(e.Ctx); err != nil {
			return fmt.Errorf("%w; deleting it failed too: %w", failure, err)
		}
		return failure
	}
	return c.Printf(e, channelRowOf(made), "%s", *made.ChannelARN)
}

func (c *channelCreateCmd) check() error {
	namespace, name, _ := strings.Cut(c.Table, ".")
	switch table := c.Table != ""; {
	case !cli.ValidName(c.Name):
		return cli.Usagef("%s: a channel's name has 1 to 128 letters, digits, _ . or -", c.Name)
	case table && (namespace == "" || name == ""):
		return cli.Usagef("--table %s: want NAMESPACE.NAME", c.Table)
	case table && (c.Schema == "" || c.PartitionColumn == ""):
		return cli.Usagef("--table needs --schema and --partition-column")
	case table && c.KeyTemplate+c.StorageClass != "":
		return cli.Usagef("--key-template and --storage-class can't be used with --table")
	case !table && c.Schema+c.PartitionColumn != "":
		return cli.Usagef("--schema and --partition-column go with --table")
	}
	return checkSchemaFlag(c.Schema)
}

func checkSchemaFlag(schema string) error {
	if schema != "" && !arn.IsARN(schema) && (strings.Count(schema, "/") != 1 || strings.HasSuffix(schema, ".json")) {
		return cli.Usagef("--schema %s: want REGISTRY/NAME, for the file REGISTRY/NAME.json in the gateway's --schemas directory", schema)
	}
	return nil
}

// arnBeside returns the ARN of a resource in the account of another one, unless name is an ARN already.
func arnBeside(other arn.ARN, service, region, kind, name string) string {
	if !arn.IsARN(name) {
		name = arn.ARN{Partition: other.Partition, Service: service, Region: region, AccountID: other.AccountID, Resource: kind + "/" + name}.String()
	}
	return name
}

// input returns the request for a channel of the stream with the ARN source.
func (c *channelCreateCmd) input(source arn.ARN) *kinesis.CreateChannelInput {
	owner := cmp.Or(c.BucketOwner, source.AccountID)
	output := definition.Output{Format: apiWord(c.Format), Compression: apiWord(cmp.Or(c.Compression, "none"))}
	to := definition.Destination{
		Role: arnBeside(source, "iam", "", "role", c.Role), KMSKey: c.KMSKey,
		Bucket: c.Bucket, BucketOwner: owner, KeyTemplate: c.KeyTemplate, StorageClass: apiWord(c.StorageClass),
		DeadLetterBucket: cmp.Or(c.DeadLetterBucket, c.Bucket), DeadLetterOwner: owner, DeadLetterPrefix: c.DeadLetterPrefix,
	}
	if c.Table != "" {
		to.TableBucket = arnBeside(source, "s3tables", source.Region, "bucket", c.TableBucket)
		to.Namespace, to.Table, _ = strings.Cut(c.Table, ".")
		output.Schema = arnBeside(source, "glue", source.Region, "schema", c.Schema)
		output.Compression, output.PartitionColumn = apiWord(cmp.Or(c.Compression, "zstd")), c.PartitionColumn
	}
	channel := definition.Channel{
		FreshnessSeconds: uint32(c.Freshness.Seconds()), Logging: definition.Logging{Enabled: c.Logging}, Output: output, Destination: to,
	}
	return sdk.ChannelInput(definition.Resource{Name: c.Name, Channel: channel}, new(source.String()))
}

// apiWord converts a flag's value such as byte-array to the API's BYTE_ARRAY. flagWord does the reverse.
func apiWord(s string) string { return strings.ReplaceAll(strings.ToUpper(s), "-", "_") }

func flagWord[T ~string](s T) string { return strings.ReplaceAll(strings.ToLower(string(s)), "_", "-") }

type channelUpdateCmd struct {
	channelFlags
	Schema       string         `env:"-" placeholder:"REGISTRY/NAME" help:"Move the table to this JSON Schema: the file REGISTRY/NAME.json in the gateway's --schemas directory, or a Glue ARN."`
	Freshness    *time.Duration `want:"whole seconds from 1s to 24h" help:"How long a record may wait for its delivery."`
	Logging      *bool          `negatable:"" help:"Log each delivery."`
	ClearWarning bool           `env:"-" help:"Only clear the channel's warning. Any other update clears it too."`
	cli.JSONFlag
}

func (channelUpdateCmd) Help() string {
	return `Waits until the channel is ACTIVE again. For any other change, create another channel.

--schema keeps the table and its rows. The new schema may add optional fields at any depth, make required fields optional,
widen an int to a long, and add values to an enum. The command refuses any other change, and then changes nothing.

Examples:
  shardstream channel update rows --schema web/click
  shardstream channel update raw --freshness 10s
  shardstream channel update raw --no-logging`
}

func (c *channelUpdateCmd) Run(e *cli.Env) error {
	if c.Freshness == nil && c.Logging == nil && c.Schema == "" && !c.ClearWarning {
		return cli.Usagef("give --freshness, --logging or --no-logging, --schema, or --clear-warning")
	}
	if err := checkSchemaFlag(c.Schema); err != nil {
		return err
	}
	if c.Schema != "" && c.Endpoint == "aws" {
		return cli.Usagef("--schema: AWS can't change a channel's schema")
	}
	ch, err := c.find(e)
	if err != nil {
		return err
	}
	if c.Freshness == nil && c.Logging == nil { // UpdateChannel needs at least one setting, so repeat the current freshness
		c.Freshness = new(cli.AgeOf(channelRowOf(ch).Freshness))
	}
	in := &kinesis.UpdateChannelInput{}
	if c.Logging != nil {
		in.LoggingConfiguration = &types.ChannelLoggingUpdateInput{CloudWatchLogs: &types.CloudWatchLogsUpdateInput{Enabled: c.Logging}}
	}
	if c.Freshness != nil && ch.S3DestinationConfiguration != nil {
		in.S3DestinationConfiguration = &types.S3DestinationUpdateInput{DataFreshnessInSeconds: sdk.Seconds(*c.Freshness)}
	} else if c.Freshness != nil {
		in.S3TablesDestinationConfiguration = &types.S3TablesDestinationUpdateInput{DataFreshnessInSeconds: sdk.Seconds(*c.Freshness)}
	}
	if err := c.update(e, ch, in); err != nil {
		return err
	}
	return c.Printf(e, channelRowOf(ch), "channel %s updated", *ch.ChannelName)
}

func (c *channelUpdateCmd) update(e *cli.Env, ch *sdk.Channel, in *kinesis.UpdateChannelInput) error {
	if c.Schema == "" {
		return ch.Update(e.Ctx, in)
	}
	channel, err := arn.Parse(*ch.ChannelARN)
	if err != nil {
		return err
	}
	return ch.UpdateSchema(e.Ctx, in, arnBeside(channel, "glue", channel.Region, "schema", c.Schema))
}

type channelDeleteCmd struct {
	channelFlags
	removalFlags
}

func (channelDeleteCmd) Help() string {
	return `Waits until the channel is gone. Records that it has not delivered yet stay undelivered. To avoid that, stop
the producers and wait for the channel first.

Examples:
  shardstream channel status raw --wait && shardstream channel delete raw --yes`
}

func (c *channelDeleteCmd) Run(e *cli.Env) error {
	ch, err := c.find(e)
	if err != nil {
		return err
	}
	return c.remove(e, "channel", *ch.ChannelName, *ch.ChannelARN, c.loss(ch), ch.Delete)
}

func (c *channelDeleteCmd) loss(ch *sdk.Channel) string {
	row := channelRowOf(ch)
	loss := fmt.Sprintf("This permanently deletes channel %s at %s, with its position in stream %s", row.Name, c.Endpoint, row.Stream)
	if p := row.Progress; p != nil && p.Lag.Records > 0 {
		loss += fmt.Sprintf(". At least %s will not reach %s", text.Plural(p.Lag.Records, "record"), row.Destination)
	}
	return loss
}
