package operate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/user"
	"time"

	"shardstream/admin"
	"shardstream/admin/health"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// recoverCmd is `shardstream cluster recover`. It brings offline shards back once the operator has accepted the loss of their
// missing records. If the metadata has lost its quorum, forceMajority first restores that. Then recoverNode handles a single
// node, and recoverCluster several brokers.
type recoverCmd struct {
	connect.BrokerFlags
	giveUpFlags
	Gone    []string      `env:"-" placeholder:"NODE" help:"In a cluster: a broker whose disk is permanently lost. Repeatable."`
	JSON    bool          `name:"json" help:"Print JSON. Without --accept-loss, only list what is corrupt or lost."`
	Reason  string        `env:"-" placeholder:"TEXT" help:"Reason, kept in the metadata."`
	By      string        `placeholder:"NAME" help:"Who accepts the loss, kept in the metadata (default: user and host)."`
	Timeout time.Duration `default:"30s" help:"How long the broker may take (${default})."`
}

func (recoverCmd) Help() string {
	return `On a single node, recover lists the ranges of records that failed their checksums and asks you to type the number of
records. Then it accepts their loss: readers skip the lost range, and the shard is served again.

In a cluster, brokers repair corruption from each other's copies. Only a shard whose in-sync copies are all lost or corrupt
needs recover, or with --acknowledge two, a shard with only one intact copy. It shows what each remaining copy has and
lacks, and asks you to type how many records may be lost. Then the shard continues with the copy that lacks the fewest.
The other brokers copy that one, and keep what they had below trash/ in their data directories.

If the metadata has lost its quorum, as when two of three disks are lost, recover first shows what each disk has. Once
you confirm, the surviving brokers form a new quorum. Then start the other brokers with empty data directories.

If a broker lacks its share of a restore, restore that broker again first. Then recover loses nothing.

Accepting a loss is permanent, so first copy the disks if the data matters. A script passes the number of records as
--accept-loss, and after quorum loss also the word quorum.

The exit status is 1 if a shard can't be recovered yet, also with --json.

Examples:
  shardstream cluster recover
  shardstream cluster recover --json
  shardstream cluster recover --gone node-2 --gone node-3
  shardstream cluster recover --broker 10.0.0.5:7070 --accept-loss 35 --by ops
  shardstream cluster recover --gone node-2 --accept-loss 120 --by ops --reason "rack 7 burnt"`
}

func (c *recoverCmd) Run(e *cli.Env) error {
	id, err := c.Identity()
	if err != nil {
		return err
	}
	if lost := health.FindQuorumLoss(e.Ctx, id, c.Broker); lost != nil {
		if err := c.forceMajority(e, id, lost); err != nil {
			return err
		}
	}
	v, err := c.FetchView(e.Ctx)
	if err != nil {
		return err
	}
	if len(v.Meta.Brokers) > 1 {
		return c.recoverCluster(e, v)
	}
	if len(c.Gone) > 0 {
		return cli.Usagef("--gone is for a cluster, and this is a single node")
	}
	return c.recoverNode(e, v)
}

// ledgerLoss returns what clients notice if the ledger with this name loses entries.
func ledgerLoss(name string) string {
	if name == metadata.LeaseLedger {
		return "This ledger stores the consumers' leases and checkpoints. If it loses some, they go back or vanish: " +
			"consumers read records again, or restart at their initial position, which skips records if it is LATEST. " +
			"Stop the consumers first, and check their checkpoints afterwards."
	}
	return "A ledger stores receives and acknowledgements. If it loses some, the queue delivers those records again; the stream loses nothing."
}

// recoverNode lists the damage of a single node, and gives up the damaged records if the operator
// confirms.
func (c *recoverCmd) recoverNode(e *cli.Env, v *health.View) error {
	conn, err := admin.Dial(v.TLS, v.AskedAt, max(c.Timeout, admin.MaxSilence))
	if err != nil {
		return err
	}
	defer conn.Close()
	client := pb.NewClusterClient(conn)
	ctx, cancel := context.WithTimeout(e.Ctx, c.Timeout)
	defer cancel()
	list, err := client.ListDamage(ctx, &pb.ListDamageRequest{})
	if err != nil {
		return admin.BrokerError(v.AskedAt, err)
	}
	report := recoverReport{ScanComplete: list.GetScanComplete(), Corruption: corruptRanges(list.GetDamage()), Accepted: []corruptRange{}}
	if !c.JSON {
		printRanges(e.Stdout, "", report.Corruption)
		for i, d := range report.Corruption {
			if title := v.LedgerTitle(d.StreamID); title != "" && (i == 0 || d.StreamID != report.Corruption[i-1].StreamID) {
				fmt.Fprintf(e.Stdout, "%s: %s\n", title, ledgerLoss(v.Meta.Stream(d.StreamID).Name))
			}
		}
		if !report.ScanComplete {
			fmt.Fprintln(e.Stdout, "The broker has not read all of its files yet: there may be more.")
		}
	}
	v.AskNodes(ctx, &pb.NodeStatusRequest{})
	if offline := health.Losses(v, nil, nil); len(report.Corruption) == 0 && len(offline) > 0 {
		return cmp.Or(c.printJSON(e.Stdout, report),
			fmt.Errorf("%s is offline, but has no corrupt records to discard: see the node's log", offline[0].Title))
	}
	// With --json alone, the command only lists.
	if len(report.Corruption) == 0 || (c.JSON && !c.isUnattended()) {
		return c.printJSON(e.Stdout, report)
	}
	records := uint64(0)
	for _, d := range report.Corruption {
		records += d.Records
	}
	if err := c.acceptRecords(e, records, ""); err != nil {
		return err
	}
	accepting, cancel := context.WithTimeout(e.Ctx, c.Timeout) // the first timeout may have passed while the user typed
	defer cancel()
	answer, err := client.AcceptDamage(accepting, &pb.AcceptDamageRequest{By: operatorName(c.By), Damage: list.GetDamage()})
	if err != nil {
		return admin.BrokerError(v.AskedAt, err)
	}
	report.Accepted = corruptRanges(answer.GetAccepted())
	if !c.JSON {
		fmt.Fprintln(e.Stdout, "Given up:")
		printRanges(e.Stdout, "  ", report.Accepted)
	}
	return c.printJSON(e.Stdout, report)
}

// operatorName returns the value of --by, or USER@HOST.
func operatorName(by string) string {
	name := "unknown"
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	if host, err := os.Hostname(); err == nil {
		name += "@" + host
	}
	return cmp.Or(by, name)
}

func (c *recoverCmd) printJSON(w io.Writer, report any) error {
	if !c.JSON {
		return nil
	}
	return cli.PrintJSON(w, report)
}

// recoverReport is what --json prints for a single node.
type recoverReport struct {
	ScanComplete bool           `json:"scanComplete"`
	Corruption   []corruptRange `json:"damage"`
	Accepted     []corruptRange `json:"accepted"`
}

// corruptRange is one damaged range as recover and log verify print it.
type corruptRange struct {
	Stream   string `json:"stream,omitempty"` // the stream's name, if known
	StreamID uint64 `json:"streamId"`
	Shard    string `json:"shard"`
	Replica  uint64 `json:"replica"`
	Start    uint64 `json:"start"` // first offset
	End      uint64 `json:"end"`   // after the last offset
	Records  uint64 `json:"records"`
	After    string `json:"after,omitempty"`  // arrival of the last good record before the range
	Before   string `json:"before,omitempty"` // arrival of the first good record after the range
	File     string `json:"file"`
	Position int64  `json:"position"` // byte offset in File
	Reason   string `json:"reason"`
}

func corruptRanges(corruption []*pb.Damage) []corruptRange {
	ranges := []corruptRange{}
	for _, d := range corruption {
		ranges = append(ranges, corruptRange{
			Stream: d.GetStreamName(), StreamID: d.GetReplica().GetStreamId(),
			Shard: stream.ShardName(d.GetReplica().GetShard()), Replica: d.GetReplica().GetReplicaId(),
			Start: d.GetStart(), End: d.GetEnd(), Records: health.Records(d.GetStart(), d.GetEnd()),
			After: text.Time(d.GetAfterMs()), Before: text.Time(d.GetBeforeMs()),
			File: d.GetFile(), Position: d.GetFileOffset(), Reason: d.GetReason(),
		})
	}
	return ranges
}

func printRanges(w io.Writer, indent string, ranges []corruptRange) {
	if len(ranges) == 0 {
		fmt.Fprintln(w, indent+"no damage found")
		return
	}
	table := cli.NewTable(w)
	fmt.Fprintln(table, indent+"STREAM\tSHARD\tOFFSETS\tRECORDS\tARRIVED BETWEEN\tFILE")
	for _, d := range ranges {
		name := cmp.Or(d.Stream, fmt.Sprintf("(id %d)", d.StreamID))
		fmt.Fprintf(table, "%s%s\t%s\t%d-%d\t%s\t%s .. %s\t%s at %d: %s\n", indent, name, d.Shard, d.Start, max(d.End, d.Start+1)-1,
			text.Count(d.Records), cmp.Or(d.After, "?"), cmp.Or(d.Before, "?"), d.File, d.Position, d.Reason)
	}
	_ = table.Flush() // if stdout is closed, the next write returns the error
}

// clusterRecovery is what --json prints for a cluster of several brokers.
type clusterRecovery struct {
	health.Examination
	Accepting uint64   `json:"acceptLoss"` // the number that --accept-loss must give
	Recovered []string `json:"recovered"`

	cluster string
}

// recoverCluster examines all copies of the shards that can't recover without an operator. Once the
// operator has accepted the loss, each shard continues with its best copy.
func (c *recoverCmd) recoverCluster(e *cli.Env, v *health.View) error {
	for _, node := range c.Gone {
		if v.Meta.Broker(node) == nil {
			return cli.Usagef("--gone %s: there is no such broker", node)
		}
	}
	report := clusterRecovery{Examination: v.Examine(e.Ctx, c.Gone), cluster: v.Meta.Cluster.GetId(), Recovered: []string{}}
	// ready has the shards that can be recovered at once. uncounted extends the question if the number of lost records is no
	// upper bound, because a shard's end is unknown.
	var ready []*health.Loss
	uncounted := ""
	for _, l := range report.Shards {
		if l.Recoverable() {
			ready = append(ready, l)
			report.Accepting += l.Most
			if !l.EndKnown {
				uncounted = ", and any that only lost disks had,"
			}
		}
	}
	// Without offline shards, printLosses says that nothing needs recovery. Omit that if the command is about to fail.
	if !c.JSON && (len(report.Shards) > 0 || unrecovered(v, 0) == nil) {
		if err := printLosses(e.Report(), &report); err != nil {
			return err
		}
	}
	if !c.JSON && len(report.Shards) == 0 {
		printUnreadFiles(e.Stderr, &report)
	}
	if c.JSON && len(report.Shards) > 0 {
		printStartingBrokers(e.Stderr, &report)
	}
	if len(ready) == 0 && len(report.Shards) > 0 {
		return cmp.Or(c.printJSON(e.Stdout, report),
			fmt.Errorf("%s can't be recovered yet; nothing was changed", text.Plural(len(report.Shards), "offline shard")))
	}
	if len(ready) == 0 || (c.JSON && !c.isUnattended()) {
		return cmp.Or(c.printJSON(e.Stdout, report), unrecovered(v, len(report.Shards)-len(ready)))
	}
	if err := c.acceptRecords(e, report.Accepting, uncounted); err != nil {
		// After quorum loss, the brokers have moved to the new cluster already, so a refusal leaves the recovery half done.
		if ready[0].Refounded {
			return fmt.Errorf("not confirmed: the recovery is unfinished, and the shards stay offline until you run this command again. "+
				"It gives up %s%s permanently: confirm that at a terminal, or add --accept-loss %d",
				text.Plural(report.Accepting, "record"), uncounted, report.Accepting)
		}
		return err
	}
	for _, l := range ready {
		name := l.Stream + "/" + l.Shard
		if _, err := c.Propose(e.Ctx, l.Command(operatorName(c.By), c.Reason)); err != nil {
			return fmt.Errorf("%s: %w (recovered before it: %d of %d)", name, err, len(report.Recovered), len(ready))
		}
		report.Recovered = append(report.Recovered, name)
		if !c.JSON && !l.WasInSync() {
			fmt.Fprintf(e.Stdout, "%s continues with the copy of broker %s, from offset %d\n", name, l.Copies[0].Node, l.Copies[0].Shared)
		}
	}
	if !c.JSON && ready[0].Refounded {
		fmt.Fprintf(e.Stdout, "Recovered %s. Start the other brokers with empty data directories: puts continue once two brokers run.\n",
			text.Plural(len(ready), "shard"))
	} else if !c.JSON {
		fmt.Fprintln(e.Stdout, "The shards accept puts again when enough other brokers have copied them. "+
			"Those brokers keep their previous copies below trash/\n"+
			"in their data directories. Readers that were past these offsets must start again from them.")
	}
	return cmp.Or(c.printJSON(e.Stdout, report), unrecovered(v, len(report.Shards)-len(ready)))
}

// unrecovered returns the error with which the command ends if work remains: offline is the number of shards that can't be
// recovered yet. A shard with a leader needs work too if another broker has acknowledged records that the leader lacks.
func unrecovered(v *health.View, offline int) error {
	if offline > 0 {
		return fmt.Errorf("%s can't be recovered yet", text.Plural(offline, "offline shard"))
	}
	if last := v.LastCopies(); len(last) > 0 {
		return fmt.Errorf("broker %s has the last copy of records that %s has lost: see 'shardstream cluster salvage'",
			last[0].Node, last[0].Title)
	}
	for _, leader := range v.Leaders() { // the metadata may not list a last copy yet
		for _, f := range leader.Followers {
			if f.Ahead > 0 {
				return fmt.Errorf("broker %s has acknowledged records that a leader lacks: see 'shardstream cluster status'", f.NodeId)
			}
		}
	}
	return nil
}
