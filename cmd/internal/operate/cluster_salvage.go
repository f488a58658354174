package operate

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"

	"shardstream/admin"
	"shardstream/admin/health"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/gateway/access/kms"
	"shardstream/internal/mtls"
	"shardstream/internal/rpc"
	"shardstream/internal/shardread"
	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// salvageCmd is `shardstream cluster salvage`. A last copy is a replica with acknowledged records that its shard has lost. Its
// broker keeps it unchanged, and only this command can release it for deletion (I29).
type salvageCmd struct {
	connect.BrokerFlags
	cli.ConfirmFlag
	Node    string `env:"-" placeholder:"NODE" help:"Only the copies on this broker."`
	To      string `env:"-" placeholder:"FILE" help:"Save the records in this new file, as JSON lines."`
	Release bool   `env:"-" help:"Let the brokers move the copies to trash/, which clears the finding in 'cluster status'. Without --to, it asks first."`
	By      string `placeholder:"NAME" help:"Who releases the copies, kept in the metadata (default: user and host)."`
	keyFlags
	cli.JSONFlag
}

func (salvageCmd) Help() string {
	return `If a disk returns without its last writes, a shard can continue without records that only an absent broker has. When that
broker returns, it keeps its copy until you release it. Without flags, salvage lists these last copies.

The records can't return to their places in the shard. Save them, and put them again if your consumers need them. Each line
of the file has a record's stream, shard, sequence number, arrival time, partition key, and data in base64.
'shardstream put STREAM FILE --format export' loads the file.

With TLS, --to needs a backup certificate, and --release needs an operator certificate. Run the command once for each.

Examples:
  shardstream cluster salvage
  shardstream cluster salvage --to salvaged.jsonl --release
  shardstream cluster salvage --node node-2 --release`
}

type salvageReport struct {
	Copies   []health.LastCopy `json:"copies"`
	Saved    uint64            `json:"saved"`    // records
	Released int               `json:"released"` // copies
}

func (c *salvageCmd) Run(e *cli.Env) error {
	v, err := c.view(e.Ctx)
	if err != nil {
		return err
	}
	report := salvageReport{Copies: slices.DeleteFunc(v.LastCopies(), func(l health.LastCopy) bool { return c.Node != "" && l.Node != c.Node })}
	if c.Node != "" && len(report.Copies) == 0 && v.Meta.Broker(c.Node) == nil {
		return cli.Usagef("--node %s: there is no such broker", c.Node)
	}
	// talk sends the messages to the writer for notes, so that with --json stdout has only the report.
	talk := cli.Env{Ctx: e.Ctx, Stdin: e.Stdin, Stdout: c.Notes(e), Stderr: e.Stderr}
	if err = c.salvage(&talk, v, &report); c.JSON {
		return errors.Join(err, cli.PrintJSON(e.Stdout, report))
	}
	return err
}

// view reads the metadata with a certificate that suits the flags. --to needs a role that may read records, which an operator's
// certificate may not.
func (c *salvageCmd) view(ctx context.Context) (*health.View, error) {
	switch {
	case c.To == "" || c.Certs == "":
		return c.FetchView(ctx)
	case c.Release:
		return nil, cli.Usagef("with TLS, first run --to with a backup's certificate, and then --release with an operator's")
	}
	id, err := connect.OpenCerts(mtls.Config{Dir: c.Certs, Roles: []mtls.Role{mtls.Backup, mtls.Gateway, mtls.Broker}})
	if err != nil {
		return nil, err
	}
	return health.FetchView(ctx, id, c.Broker)
}

func (c *salvageCmd) salvage(e *cli.Env, v *health.View, report *salvageReport) error {
	if len(report.Copies) == 0 {
		fmt.Fprintln(e.Stdout, "there is no last copy to save")
		return nil
	}
	records := uint64(0)
	for _, l := range report.Copies {
		records += l.Records
		fmt.Fprintf(e.Stdout, "%s: broker %s has %s from offset %d on; at least %s had been acknowledged\n",
			l.Title, l.Node, text.Plural(l.Records, "record"), l.Start, text.Count(l.Acknowledged))
		if v.LedgerTitle(l.Ref.StreamId) != "" {
			fmt.Fprintln(e.Stdout, "  "+ledgerLoss(l.Stream))
		}
	}
	if c.To != "" {
		if err := c.save(e.Ctx, v, report); err != nil {
			return fmt.Errorf("saved %s of %s, and released nothing: %w", text.Count(report.Saved), text.Plural(records, "record"), err)
		}
		fmt.Fprintf(e.Stdout, "saved %s in %s\n", text.Plural(report.Saved, "record"), c.To)
		fmt.Fprintln(e.Stderr, "to load the records into a stream, run 'shardstream put STREAM FILE --format export'")
	}
	if !c.Release {
		return nil
	}
	if c.To == "" {
		action := fmt.Sprintf("This permanently gives up the last copy of %s. To save them first, add --to FILE", text.Plural(records, "record"))
		if err := c.Confirm(e, action, strconv.FormatUint(records, 10)); err != nil {
			return err
		}
	}
	for _, l := range report.Copies {
		release := &pb.ReleaseCopy{StreamId: l.Ref.StreamId, Shard: l.Ref.Shard, ReplicaId: l.Ref.ReplicaId, By: operatorName(c.By)}
		if _, err := c.Propose(e.Ctx, &pb.Command{Op: &pb.Command_ReleaseCopy{ReleaseCopy: release}}); err != nil {
			return fmt.Errorf("%s: %w", l.Title, err)
		}
		report.Released++
	}
	fmt.Fprintln(e.Stdout, "Released. Readers that were past these offsets must start again from them, because new records take their places.")
	return nil
}

// save writes the records of all copies to a new file. After an error, the file has those that could be read.
func (c *salvageCmd) save(ctx context.Context, v *health.View, report *salvageReport) error {
	keys, err := c.openKeys(ctx)
	if err != nil {
		return err
	}
	defer keys.Close()
	file, err := os.OpenFile(c.To, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	out := bufio.NewWriter(file)
	s := salvager{view: v, keys: keys, out: out}
	var failed []error
	for _, l := range report.Copies {
		if err := s.read(ctx, l); err != nil {
			failed = append(failed, fmt.Errorf("%s on broker %s: %w", l.Title, l.Node, err))
		}
	}
	failed = append(failed, out.Flush(), file.Sync(), file.Close())
	report.Saved = s.saved
	if s.saved == 0 { // the next attempt can have the same name
		failed = append(failed, os.Remove(c.To))
	}
	return errors.Join(failed...)
}

// salvagedRecord is a line of the file. Package input reads this format back.
type salvagedRecord struct {
	Stream       string `json:"stream"`
	Shard        string `json:"shard"`
	Sequence     string `json:"sequenceNumber"`
	Arrival      string `json:"arrival"`
	PartitionKey string `json:"partitionKey"`
	Data         []byte `json:"data"`
}

type salvager struct {
	view  *health.View
	keys  *kms.Keys
	out   io.Writer
	saved uint64
}

// read writes the intact records of a copy. It fails afterwards if they are fewer than the copy should have.
func (s *salvager) read(ctx context.Context, l health.LastCopy) error {
	address := s.view.Meta.Broker(l.Node).GetGrpcAddress()
	conn, err := admin.DialTarget(s.view.TLS, rpc.Target{Node: l.Node, Address: address}, admin.MaxSilence)
	if err != nil {
		return err
	}
	defer conn.Close()
	before := s.saved
	for next := l.Start; next < l.Start+l.Records; {
		call, cancel := context.WithTimeout(ctx, admin.StorageTimeout)
		answer, err := pb.NewSalvageClient(conn).ReadCopy(call, &pb.ReadCopyRequest{Copy: l.Ref, From: next})
		cancel()
		if err != nil {
			return admin.BrokerError(address, err)
		}
		if len(answer.Batches) == 0 {
			break
		}
		page, err := shardread.Response{RawBatches: answer.Batches}.Open(next, shardread.Limits{}, func(b stream.Batch) (stream.Batch, error) {
			return s.decrypt(ctx, l, b)
		})
		for _, b := range page.Batches {
			if err := s.write(l, b); err != nil {
				return err
			}
		}
		if err != nil {
			return err
		} else if page.End == next {
			return fmt.Errorf("the copy lacks offset %d", next)
		}
		next = page.End
	}
	if saved := s.saved - before; saved < l.Records {
		return fmt.Errorf("the copy is corrupt, and lacks %s; to accept their loss, run --release without --to", text.Plural(l.Records-saved, "record"))
	}
	return nil
}

func (s *salvager) decrypt(ctx context.Context, l health.LastCopy, b stream.Batch) (stream.Batch, error) {
	of := s.view.Meta.Stream(l.Ref.StreamId)
	k := of.FindDataKey(b.DataKey())
	key, err := s.keys.Get(func() context.Context { return ctx }, kms.StoredKey(s.view.Meta.Cluster, of.Stream, k))
	if err != nil {
		return nil, fmt.Errorf("the records are encrypted, so this command needs the gateways' --kms-keyring or --kms-endpoint: %w", err)
	}
	return b.Decrypt(nil, key)
}

func (s *salvager) write(l health.LastCopy, b stream.Batch) error {
	created := metadata.CreatedSecond(s.view.Meta.Stream(l.Ref.StreamId).Shard(l.Ref.Shard))
	for o, r := range b.Records() {
		if err := cli.PrintLine(s.out, salvagedRecord{
			Stream: l.Stream, Shard: l.Shard, Sequence: b.Origin(o).Sequence(l.Ref.Shard, created).String(),
			Arrival: text.Time(b.Origin(o).ArrivalMs), PartitionKey: string(r.PartitionKey), Data: r.Data,
		}); err != nil {
			return err
		}
		s.saved++
	}
	return nil
}
