package operate

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"shardstream/admin/health"
	"shardstream/cmd/internal/cli"
	"shardstream/internal/text"
	"shardstream/metadata"
)

const mayLag = "With --acknowledge two, one in-sync copy alone may lack the last acknowledged records, usually those of less than a second."

// printLosses prints what `cluster recover` would give up. It only counts the shards whose best copy was in sync, and describes
// each other shard with its copies.
//
// Refounded means that the whole cluster is recovering from quorum loss, so the first shard stands for all. Any broker may then
// have a copy of any shard, and one message names the brokers that the recovery waits for.
func printLosses(w io.Writer, report *clusterRecovery) error {
	if len(report.Shards) == 0 {
		_, err := fmt.Fprintln(w, "no shard needs to be recovered: each has a leader")
		return err
	}
	printStartingBrokers(w, report)
	if l := report.Shards[0]; l.Refounded && len(l.Waits) > 0 {
		if len(report.Starting) > 0 {
			return nil // the advice below would give up the disk of a running broker
		}
		_, err := fmt.Fprintf(w, "The recovery waits for %s, whose disks may have records. Start them. "+
			"Only if the disks are permanently lost, run: %s\n",
			strings.Join(l.Waits, " and "), cli.Advice(w, health.RecoverCommand(report.Unresponsive)))
		return err
	}
	// Both count shards whose best copy was in sync. Those in alone may still lack their last records: see mayLag.
	complete, alone := 0, 0
	var unrestored []string // brokers that lack their share of a restore
	for _, l := range report.Shards {
		switch {
		case l.Complete():
			complete++
		case l.WasInSync():
			alone++
		default:
			printLossHeadline(w, l)
			if err := printShardCopies(w, l); err != nil {
				return err
			}
			printLossNotes(w, l)
			if l.Unrestored != "" && !slices.Contains(unrestored, l.Unrestored) {
				unrestored = append(unrestored, l.Unrestored)
			}
		}
	}
	if complete > 0 {
		fmt.Fprintf(w, "%s of %s have a copy that was in sync, as far as the surviving disks know.\n",
			text.Count(complete), text.Plural(len(report.Shards), "shard"))
	}
	if alone > 0 {
		fmt.Fprintf(w, "%s of %s have only one copy that was in sync.\n%s\n", text.Count(alone), text.Plural(len(report.Shards), "shard"), mayLag)
	}
	if report.Shards[0].Refounded {
		printUnreadFiles(w, report)
		_, err := fmt.Fprintf(w, "The newest surviving record arrived at %s.\nIF THE CLUSTER TOOK PUTS AFTER THAT TIME, "+
			"THOSE RECORDS ARE LOST TOO. Only the lost disks could count them.\n", cli.Dash(newestArrival(report.Shards)))
		return err
	}
	printUncountedLosses(w, report)
	for _, node := range unrestored {
		fmt.Fprintf(w, "Broker %s lacks its share of the restore. THE BACKUP HAS THESE RECORDS: %s\n",
			node, health.RestoreRemedy(node, report.cluster))
	}
	return nil
}

// printLossHeadline says why a shard can't be recovered yet, or how many records its best copy lacks.
func printLossHeadline(w io.Writer, l *health.Loss) {
	fmt.Fprintf(w, "%s is offline", l.Title)
	switch {
	case len(l.Waits) > 0 && l.MayLag:
		fmt.Fprintf(w, " and can't be recovered yet: the newest records may be only on broker %s, which is down. Start it. "+
			"If its disk is permanently lost, use --gone %s\n",
			strings.Join(l.Waits, " or on broker "), strings.Join(l.Waits, " --gone "))
	case len(l.Waits) > 0:
		fmt.Fprintf(w, " and can't be recovered yet: every record is on broker %s, which is down. Start it. "+
			"If its disk is permanently lost, use --gone %s\n",
			strings.Join(l.Waits, " and on broker "), strings.Join(l.Waits, " --gone "))
	case len(l.Copies) == 0:
		fmt.Fprintf(w, ", and no broker that answers has a copy of it; the metadata knows of %s\n", text.Plural(l.Most, "record"))
		fmt.Fprintln(w, "  It can only continue with an empty copy. A running broker gets one when the shard's other brokers have been "+
			"down for --replace-after\n"+
			"  (default: 10 minutes), or at once if a broker whose disk is lost starts with a new disk. Then run this command again.")
	case l.EndKnown:
		fmt.Fprintf(w, ": the best copy certainly lacks %s, and at most %s\n", text.Plural(l.Known, "record"), text.Plural(l.Most, "record"))
	case l.Most == 0:
		fmt.Fprintln(w, ": the best copy has all records that can be counted; the shard's end is unknown")
	default:
		fmt.Fprintf(w, ": the best copy certainly lacks %s, and up to %s of those that can be counted; the shard's end is unknown\n",
			text.Plural(l.Known, "record"), text.Count(l.Most))
	}
}

// printShardCopies prints a table of a shard's copies, the best one first.
func printShardCopies(w io.Writer, l *health.Loss) error {
	table := cli.NewTable(w)
	for i, c := range l.Copies {
		mark := ""
		if i == 0 && len(l.Waits) == 0 {
			mark = "best:"
		}
		fmt.Fprintf(table, "  %s\tbroker %s\t%s\toffsets %d to %d\thigh watermark %d\tepoch %d\tlast record %s\t%s damaged\tlacks %s\n",
			mark, c.Node, cmp.Or(c.State, "removed before"), c.Start, c.End, c.HW, c.LastEpoch, cmp.Or(c.Last, "?"),
			text.Count(c.CorruptRecords()), text.Count(c.Lacks))
	}
	return table.Flush()
}

// printLossNotes prints the limits of a shard's figures, and what clients will notice after its recovery.
func printLossNotes(w io.Writer, l *health.Loss) {
	if l.MayLag && l.Recoverable() {
		fmt.Fprintln(w, "  "+mayLag)
	}
	if l.SomeExpired {
		fmt.Fprintln(w, "  Some of these records may have expired already.")
	}
	if l.Refounded && l.Recoverable() && !l.Copies[0].WasInSync && !l.EndKnown {
		fmt.Fprintln(w, "  The best copy was not in sync. Only the lost disks had the records after its end, so they can't be counted.")
	}
	if l.Queue != "" || l.Stream == metadata.LeaseLedger {
		fmt.Fprintln(w, "  "+ledgerLoss(l.Stream))
	} else if l.ReadOnly() {
		fmt.Fprintln(w, "  Other brokers can't copy a damaged range: this shard will serve reads, but accept no puts. Split it, "+
			"or merge it with a neighbour: the new shards accept puts at once.")
	}
}

// printUncountedLosses warns of losses that the report's figures may not include.
func printUncountedLosses(w io.Writer, report *clusterRecovery) {
	if len(report.Unresponsive) > 0 {
		fmt.Fprintf(w, "No answer from broker %s, or it is fenced: records that only its disk has would be lost too.\n",
			strings.Join(report.Unresponsive, ", "))
	}
	printUnreadFiles(w, report)
	if slices.ContainsFunc(report.Shards, func(l *health.Loss) bool { return l.Recoverable() && !l.EndKnown }) {
		fmt.Fprintln(w, "Records that arrived after the last record of a best copy may have been acknowledged. "+
			"Records that only lost disks had can't be counted.")
	}
}

func printStartingBrokers(w io.Writer, report *clusterRecovery) {
	for _, node := range report.Starting {
		fmt.Fprintf(w, "Broker %s is still starting, and its disk may have records. Run this command again when it is ready. "+
			"If its log shows that it can't start, stop it.\n", node)
	}
}

func printUnreadFiles(w io.Writer, report *clusterRecovery) {
	if len(report.Reading) > 0 {
		fmt.Fprintf(w, "Not all files are read yet by broker %s: there may be more damage.\n", strings.Join(report.Reading, ", "))
	}
}

// newestArrival returns the arrival time of the newest record in the shards' best copies, or "" if it is unknown.
func newestArrival(losses []*health.Loss) (newest string) {
	for _, l := range losses {
		if len(l.Copies) > 0 {
			newest = max(newest, l.Copies[0].Last)
		}
	}
	return newest
}
