package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"shardstream/admin"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/control"
	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// ArchiveCmd is `shardstream archive`. The archive (tiered storage) keeps a shard's older records in a bucket, in objects
// called chunks.
type ArchiveCmd struct {
	Check  archiveCheckCmd  `cmd:"" help:"List the archived records that can't be read."`
	GiveUp archiveGiveUpCmd `cmd:"" help:"Accept the loss of missing or corrupt chunks, so that readers can continue."`
}

type archiveCheckFlags struct {
	changeFlags
	Stream string `arg:"" optional:"" help:"Name or ARN of the stream (default: all streams)."`
	Read   bool   `env:"-" help:"Download every chunk and verify its checksums. Otherwise only readers find corrupt chunks."`
}

type archiveCheckCmd struct{ archiveCheckFlags }

func (archiveCheckCmd) Help() string {
	return `The leaders list their shards' chunks. If a chunk is missing or corrupt, and the disks still have its records, the leader
stores the chunk again. The exit status is 1 if records can't be read, or if a shard could not be checked.

Examples:
  shardstream archive check
  shardstream archive check orders --read --json`
}

func (c *archiveCheckCmd) Run(e *cli.Env) error {
	report, err := c.check(e.Ctx)
	if err != nil {
		return err
	}
	if c.JSON {
		err = cli.PrintLine(e.Stdout, report)
	} else if err = c.print(e.Stdout, report); report.Records > 0 {
		fmt.Fprintf(e.Stdout, "\nRestore these objects from a copy of the bucket, or run '%s'.\n", e.Advice(metadata.AcceptLossCommand))
	}
	if err == nil && (report.Records > 0 || len(report.Unchecked) > 0) {
		err = cli.ErrReported
	}
	return err
}

type archiveGiveUpCmd struct {
	archiveCheckFlags
	giveUpFlags
	Reason string `env:"-" placeholder:"TEXT" help:"Reason, kept in the metadata."`
	By     string `placeholder:"NAME" help:"Who accepts the loss, kept in the metadata (default: user and host)."`
}

func (archiveGiveUpCmd) Help() string {
	return `give-up lists what 'shardstream archive check' lists, and asks you to type the number of records. Readers, queues, channels
and backups then skip these records. A script passes that number as --accept-loss. With only --json, the command lists them.

It changes nothing while the bucket is failing, or while the brokers have different copies of the archive. First look for the
chunks in a previous location or in older versions of the objects. A backup may have the records too.

Examples:
  shardstream archive give-up orders
  shardstream archive give-up orders --accept-loss 8000 --by ops --reason "deleted by a lifecycle rule"`
}

func (c *archiveGiveUpCmd) Run(e *cli.Env) error {
	report, err := c.check(e.Ctx)
	if err != nil {
		return err
	}
	if !c.JSON {
		if err := c.print(e.Stdout, report); err != nil {
			return err
		}
	}
	// With --json alone, the command only lists the losses.
	if report.Records > 0 && (!c.JSON || c.isUnattended()) {
		if err := c.giveUp(e, report); err != nil {
			return err
		}
	}
	if c.JSON {
		err = cli.PrintLine(e.Stdout, report)
	} else if report.GivenUp {
		_, err = fmt.Fprintf(e.Stdout, "Gave up %s. Readers continue after them.\n", text.Plural(report.Records, "record"))
	}
	if err == nil && len(report.Unchecked) > 0 {
		err = cli.ErrReported
	}
	return err
}

// rangesAtOnce is the number of lost ranges in one Raft command. It keeps the command below the size that brokers accept.
const rangesAtOnce = 10_000

func (c *archiveGiveUpCmd) giveUp(e *cli.Env, report *archiveReport) error {
	if err := c.acceptRecords(e, report.Records, ""); err != nil {
		return err
	}
	by := operatorName(c.By)
	for some := range slices.Chunk(report.Lost, rangesAtOnce) {
		command := &pb.GiveUpChunks{By: by, Reason: cmp.Or(c.Reason, "the archive has lost these records")}
		for _, l := range some {
			command.Ranges = append(command.Ranges, &pb.LostChunks{StreamId: l.StreamID, Shard: l.number, Start: l.Start, End: l.End})
		}
		if _, err := c.Propose(e.Ctx, &pb.Command{Op: &pb.Command_GiveUpChunks{GiveUpChunks: command}}); err != nil {
			return err
		}
	}
	report.GivenUp = true
	return nil
}

// archiveReport is what --json prints.
type archiveReport struct {
	Chunks    uint64      `json:"chunks"` // how many chunks the archive has
	Lost      []lostRange `json:"lost"`
	Records   uint64      `json:"acceptLoss"` // the number that --accept-loss must give
	Unchecked []string    `json:"unchecked"`  // for each shard that could not be checked, why
	GivenUp   bool        `json:"givenUp"`
	// GivenUpBefore counts the records that an operator has given up earlier, and that have not expired.
	GivenUpBefore uint64 `json:"givenUpBefore"`
}

type lostRange struct {
	Stream   string `json:"stream"`
	StreamID uint64 `json:"streamId"`
	Shard    string `json:"shard"`
	Start    uint64 `json:"start"` // first offset
	End      uint64 `json:"end"`   // after the last offset
	After    string `json:"after,omitempty"`
	Before   string `json:"before,omitempty"`
	Problem  string `json:"problem"` // missing or damaged
	Object   string `json:"object"`  // the key of a damaged chunk, or the directory of missing chunks

	number uint32
}

// check asks the leaders of the archived shards, one shard after the other.
func (f *archiveCheckFlags) check(ctx context.Context) (*archiveReport, error) {
	v, err := f.FetchView(ctx)
	if err != nil {
		return nil, err
	}
	f.Stream = control.NameIn(v, f.Stream)
	names := v.Meta.AllNames()
	switch {
	case v.Meta.Cluster.GetArchive() == nil:
		return nil, errors.New("the cluster has no archive")
	case f.Stream != "" && v.Meta.StreamByName(f.Stream) == nil:
		return nil, fmt.Errorf("there is no stream %s (see 'shardstream stream list')", f.Stream)
	case f.Stream != "":
		names = []string{f.Stream}
	}
	cluster, disconnect := v.Connect()
	defer disconnect()
	report := &archiveReport{Lost: []lostRange{}, Unchecked: []string{}}
	for _, name := range names {
		s := v.Meta.StreamByName(name)
		for _, shard := range s.Shards {
			if len(shard.GetArchive().GetSpans()) == 0 || s.Status == pb.StreamStatus_STREAM_STATUS_DELETING {
				continue
			}
			// Each recovery is a range of offsets that an operator has given up. Its part before Archive.Start has left the
			// archive since, and does not count.
			for _, r := range shard.Recoveries {
				if r.Archived {
					report.GivenUpBefore += r.End - min(r.End, max(r.Start, shard.Archive.Start))
				}
			}
			err := errors.New("the shard is offline")
			if node := metadata.LeaderNode(shard); node != "" {
				var client pb.DataClient
				if client, err = cluster.Data(ctx, node); err == nil {
					err = f.checkShard(ctx, client, name, shard, report)
				}
			}
			if ctx.Err() != nil {
				return nil, ctx.Err()
			} else if err != nil {
				report.Unchecked = append(report.Unchecked, fmt.Sprintf("%s/%s: %v", name, stream.ShardName(shard.Number), err))
			}
		}
	}
	return report, nil
}

func (f *archiveCheckFlags) checkShard(
	ctx context.Context, client pb.DataClient, name string, shard *pb.Shard, report *archiveReport,
) error {
	request := &pb.CheckArchiveRequest{Shard: &pb.ShardRef{StreamId: shard.StreamId, Shard: shard.Number}, Read: f.Read}
	for {
		call, cancel := context.WithTimeout(ctx, admin.StorageTimeout)
		answer, err := client.CheckArchive(call, request)
		cancel()
		switch {
		case err != nil:
			return admin.BrokerError(metadata.LeaderNode(shard), err)
		case answer.Error != pb.ErrorKind_ERROR_KIND_NONE:
			return errors.New(answer.Detail)
		}
		report.Chunks += answer.Chunks
		for _, l := range answer.Lost {
			problem := "missing"
			if l.Damaged {
				problem = "damaged"
			}
			report.Records += l.End - l.Start
			report.Lost = append(report.Lost, lostRange{
				Stream: name, StreamID: shard.StreamId, Shard: stream.ShardName(shard.Number), number: shard.Number, Start: l.Start, End: l.End,
				After: text.Time(l.AfterMs), Before: text.Time(l.BeforeMs), Problem: problem, Object: l.Object,
			})
		}
		request.Offset = answer.Next
		if answer.Next == 0 {
			return nil
		}
	}
}

func (f *archiveCheckFlags) print(w io.Writer, report *archiveReport) error {
	table := cli.NewTable(w)
	if len(report.Lost) > 0 {
		fmt.Fprintln(table, "STREAM\tSHARD\tOFFSETS\tRECORDS\tARRIVED BETWEEN\tPROBLEM")
	}
	for _, l := range report.Lost {
		fmt.Fprintf(table, "%s\t%s\t%d-%d\t%s\t%s .. %s\t%s: %s\n", l.Stream, l.Shard, l.Start, l.End-1, text.Count(l.End-l.Start),
			cmp.Or(l.After, "?"), cmp.Or(l.Before, "?"), l.Problem, l.Object)
	}
	for _, why := range report.Unchecked {
		fmt.Fprintln(table, "not checked:", why)
	}
	other := ""
	if report.GivenUpBefore > 0 {
		fmt.Fprintf(table, "Given up earlier: %s.\n", text.Plural(report.GivenUpBefore, "record"))
		other = "other "
	}
	if len(report.Lost) == 0 && len(report.Unchecked) == 0 {
		fmt.Fprintf(table, "The archive has %s, and no %srecord is lost.\n", text.Plural(report.Chunks, "chunk"), other)
		if !f.Read {
			fmt.Fprintln(table, "Add --read to verify their checksums too.")
		}
	}
	return table.Flush()
}
