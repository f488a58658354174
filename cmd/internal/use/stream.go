// Package use has the commands that work with streams and their records, consumers, queues, channels and mappings.
//
// They check flags and print results. Package sdk makes their calls to a gateway. Each command is a struct that the kong library
// fills from the command line: its tags define the flags, Help returns the long help, and Run runs it.
//
// These terms recur:
//   - A queue hands a stream's records to workers. A channel writes them to a bucket or a table. A mapping (event source
//     mapping) calls a function with them. A dead letter is a record on which a queue or a channel has given up.
//   - A trouble (lag.Trouble) is a problem that the cluster has found in a consumer, with advice.
//   - A loss is a side effect that the user must accept by name with --accept-loss (see package loss).
//   - A mirror is a read-only copy of a stream at another site. Its promotion makes it writable, and starts its standby
//     consumers.
//   - A fenced stream rejects puts, so that another site can take over.
//   - A kept stream is deleted, but the cluster keeps it for a while, so that it can be undeleted.
//   - A replacement deletes a stream, and gives its name to a new mirror. An undo reverses that, and deletes the mirror.
package use

import (
	"fmt"
	"io"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/control"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
)

// StreamCmd is `shardstream stream`.
type StreamCmd struct {
	Create      streamCreateCmd      `cmd:"" help:"Create a stream."`
	List        streamListCmd        `cmd:"" help:"List the streams with their sizes."`
	Describe    streamDescribeCmd    `cmd:"" help:"Show a stream's size, settings, shards and queues."`
	Delete      streamDeleteCmd      `cmd:"" help:"Delete a stream and its records."`
	Scale       streamScaleCmd       `cmd:"" help:"Change the number of shards."`
	Split       streamSplitCmd       `cmd:"" help:"Split one shard in two."`
	Merge       streamMergeCmd       `cmd:"" help:"Merge two neighbouring shards."`
	Retention   streamRetentionCmd   `cmd:"" help:"Show or change the retention period and the size limit."`
	Trim        streamTrimCmd        `cmd:"" help:"Delete a stream's older records now."`
	Mode        streamModeCmd        `cmd:"" help:"Show or change the capacity mode: on-demand or provisioned."`
	Tags        streamTagsCmd        `cmd:"" aliases:"tag" help:"Show, set and remove tags."`
	Encryption  streamEncryptionCmd  `cmd:"" help:"Show the encryption, or turn it on or off."`
	Compression streamCompressionCmd `cmd:"" help:"Show or change how records are compressed."`
	RecordSize  streamRecordSizeCmd  `cmd:"" help:"Show or change the maximum record size."`
	Protect     streamProtectCmd     `cmd:"" help:"Protect a stream from deletion."`
	Unprotect   streamUnprotectCmd   `cmd:"" help:"Let clients delete a protected stream again."`
	Fence       streamFenceCmd       `cmd:"" help:"Make streams reject puts, so that another site can take over."`
	Unfence     streamUnfenceCmd     `cmd:"" help:"Let fenced streams accept puts again."`
	Undelete    streamUndeleteCmd    `cmd:"" help:"Bring a deleted stream back."`
	Purge       streamPurgeCmd       `cmd:"" help:"Delete the records of a deleted stream now, and free their disk space."`
}

type streamListCmd struct {
	connect.ClusterFlags
	Deleted bool `env:"-" help:"List the deleted streams that 'shardstream stream undelete' can bring back."`
	cli.JSONFlag
}

func (streamListCmd) Help() string {
	return `RECORDS and SIZE cover one copy of the retained records, also those in the archive. SIZE is after compression.
'-' means unknown.

Examples:
  shardstream stream list
  shardstream stream list --deleted
  shardstream stream list --broker 10.0.0.1:7070 --json`
}

func sizeTexts(r control.Stream) (records, bytes string) {
	switch {
	case r.Size == nil:
		return "-", "-"
	case r.Partial:
		return "at least " + text.Count(r.Records), "at least " + text.Bytes(r.Bytes)
	}
	return text.Count(r.Records), text.Bytes(r.Bytes)
}

func (c *streamListCmd) Run(e *cli.Env) error {
	if c.Deleted {
		v, err := c.View(e.Ctx)
		if err != nil {
			return err
		}
		return c.printDeleted(e, v.Meta)
	}
	cluster, err := control.Open(e, &c.ClusterFlags)
	if err != nil {
		return err
	}
	rows, err := cluster.Streams(e, c.JSON)
	if err != nil {
		return err
	}
	if !c.JSON {
		defer noteFenced(e, rows)
	}
	const header = "NAME\tSTATUS\tOPEN SHARDS\tALL SHARDS\tOFFLINE\tRETENTION\tCREATED\tPROTECTED\tRECORDS\tSIZE"
	return cli.PrintList(e, c.JSON, "streams", rows, header, func(w io.Writer, r control.Stream) {
		protected := map[string]string{"true": "yes", "false": "no"}[known(r.Protected)]
		records, bytes := sizeTexts(r)
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\t%dh\t%s\t%s\t%s\t%s\n",
			r.Name, r.Status, r.Open, known(r.Shards), known(r.Offline), r.Retention, r.Created, cli.Dash(protected), records, bytes)
	})
}

// known returns a value as text, or "-" for nil.
func known[T any](value *T) string {
	if value == nil {
		return "-"
	}
	return fmt.Sprint(*value)
}

// streamFlags name a stream and its cluster.
type streamFlags struct {
	Name string `arg:"" help:"The stream's name or ARN."`
	connect.ClusterFlags
}

// AfterApply is called by kong.
func (f *streamFlags) AfterApply(command *kong.Context) error {
	err := f.ClusterFlags.AfterApply(command)
	f.FollowARN(f.Name)
	return err
}

// find returns the stream for a command that needs the Kinesis API.
func (f *streamFlags) find(e *cli.Env) (*sdk.Stream, error) {
	client, err := f.Gateway(e.Ctx)
	if err != nil {
		return nil, err
	}
	return control.Gateway{Client: client, Endpoint: f.Endpoint}.FindStream(e.Ctx, f.Name)
}

// open returns the cluster and the stream for a command that works through a gateway or the brokers.
func (f *streamFlags) open(e *cli.Env) (control.Cluster, *control.Target, error) {
	cluster, err := control.Open(e, &f.ClusterFlags)
	if err != nil {
		return nil, nil, err
	}
	s, err := cluster.Find(e.Ctx, f.Name)
	return cluster, s, err
}
