package use

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"shardstream/admin/lag"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/control"
	"shardstream/internal/text"
	"shardstream/internal/values"
)

type streamDescribeCmd struct {
	streamFlags
	Long bool `env:"-" help:"Show each shard's hash keys and parents even if the command reaches the brokers (default on a terminal)."`
	cli.JSONFlag
}

func (streamDescribeCmd) Help() string {
	return `HASH KEYS is a shard's part of all hash keys. If the command reaches the brokers, it shows replicas and offsets,
and adds the hash keys and parents only on a terminal or with --long.

START, HW and END are offsets that the shard leader reports: START is that of the oldest record on its disk. HW is
the high watermark: all in-sync disks have every record below it, and readers see no others. END is the end of the
leader's log. '-' means that the leader did not respond. ARCHIVED appears if the archive has some of the stream's records.

Examples:
  shardstream stream describe orders
  shardstream stream describe orders --json`
}

// streamQueueRow is a queue as stream describe --json prints it.
type streamQueueRow struct {
	control.Queue
	Backlog *backlogRow `json:"backlog,omitempty"`
}

func (c *streamDescribeCmd) Run(e *cli.Env) error {
	cluster, err := control.Open(e, &c.ClusterFlags)
	if err != nil {
		return err
	}
	d, err := cluster.Describe(e, c.Name)
	if err != nil {
		return err
	}
	if d.MaxBytesWaits {
		noteWaitingLimit(e, d.Name, d.MaxBytes)
	}
	queues := []streamQueueRow{}
	for _, q := range d.Queues {
		queues = append(queues, streamQueueRow{q, backlogOf(q.Backlog)})
	}
	result := struct {
		*control.Description
		Queues []streamQueueRow `json:"queues"`
	}{d, queues}
	return c.Print(e, result, func(w io.Writer) {
		printStreamHead(w, d.Stream, d.Limits)
		printDataKeys(w, d.DataKeys)
		if slices.ContainsFunc(d.ShardList, func(s control.Shard) bool { return s.Replication != nil }) {
			printReplication(w, d.ShardList, c.Long || text.IsTerminal(e.Stdout))
		} else {
			printListedShards(w, d.ShardList)
		}
		printStreamQueues(w, queues)
	})
}

func reachText(r lag.Reach) string {
	oldest := text.Time(r.OldestMs)
	if r.OldestIsCopy {
		oldest += " or earlier"
	} else if r.OldestEstimated {
		oldest = "about " + oldest
	}
	switch r.DeletedBy {
	case lag.BySizeLimit:
		return oldest + "; the size limit deletes older records"
	case lag.ByRetention:
		return oldest + "; the retention period deletes older records"
	}
	return oldest
}

func printStreamHead(w io.Writer, s control.Stream, limits control.Limits) {
	title := s.Name
	if s.ID != nil {
		title += fmt.Sprintf(" (id %d)", *s.ID)
	}
	fmt.Fprintf(w, "stream %s: %s, %d of %s open, retention %d h, created %s\n", title, s.Status,
		s.Open, text.Plural(*s.Shards, "shard"), s.Retention, s.Created)
	if records, bytes := sizeTexts(s); s.Size != nil {
		fmt.Fprintf(w, "records: %s, size: %s, ", records, bytes)
	}
	fmt.Fprintf(w, "mode: %s, record size: up to %s, encryption: %s\n",
		s.Mode, values.FormatSize(limits.MaxRecord), cli.Cell(cmp.Or(limits.KeyID, "off")))
	printCompression(w, s, limits.KeyID != "")
	if s.MaxBytes > 0 {
		fmt.Fprint(w, "size limit: ", values.FormatSize(s.MaxBytes))
		if s.Size != nil && s.BlockSavings > 0 {
			fmt.Fprintf(w, ", before the brokers' compression, which saves %s", text.Bytes(s.BlockSavings))
		}
		fmt.Fprintln(w)
	}
	if s.TrimmedBeforeMs > 0 {
		fmt.Fprintln(w, "trimmed before:", text.Time(s.TrimmedBeforeMs))
	}
	if s.Size != nil && s.OldestMs > 0 {
		fmt.Fprintln(w, "oldest record:", reachText(s.Reach))
	}
	if len(s.Tags) > 0 {
		fmt.Fprintln(w, "tags:", strings.Join(tagTexts(s.Tags), ", "))
	}
	fmt.Fprintln(w)
	if s.Protected != nil && *s.Protected {
		cli.Advisef(w, "protected: DeleteStream fails until you run 'shardstream stream unprotect %s'\n\n", s.Name)
	}
	if s.FencedMs != 0 {
		cli.Advisef(w, "fenced since %s: puts fail until you run 'shardstream stream unfence %s'\n\n", text.Time(s.FencedMs), s.Name)
	}
	if s.StoppedMs != 0 && s.FencedMs != 0 {
		fmt.Fprintf(w, "the fence has stopped its mappings, queues and channels since %s\n\n", text.Time(s.StoppedMs))
	} else if s.StoppedMs != 0 {
		cli.Advisef(w, "restored at %s: its mappings, queues and channels are paused until you run "+
			"'shardstream cluster resume-deliveries --stream %s'\n\n", text.Time(s.StoppedMs), s.Name)
	}
	if s.MirrorOf != "" {
		cli.Advisef(w, "mirror of %s: read-only until its promotion; see 'shardstream mirror status %s'\n\n", cli.Cell(s.MirrorOf), s.Name)
	}
	if s.Auto {
		fmt.Fprint(w, "record distribution AUTO: gateways spread the records evenly, whatever their keys\n\n")
	}
}

func printReplication(table io.Writer, rows []control.Shard, long bool) {
	header := "SHARD\tSTATE\tLEADER\tEPOCH\tIN SYNC\tOTHERS\tSTART\tHW\tEND"
	archives := slices.ContainsFunc(rows, func(r control.Shard) bool { return r.Archived != nil })
	if archives {
		header += "\tARCHIVED"
	}
	if long {
		header += "\tHASH KEYS\tPARENTS"
	}
	fmt.Fprintln(table, header)
	for _, r := range rows {
		leader := *r.Leader
		if *r.Offline {
			leader = "OFFLINE"
		}
		var others []string
		for _, replica := range r.Replicas {
			switch {
			case replica.CatchingUp:
				others = append(others, fmt.Sprintf("%s (%s left)", replica.Node, text.Bytes(replica.Remaining)))
			case !replica.InSync:
				others = append(others, fmt.Sprintf("%s (%s)", replica.Node, replica.State))
			}
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%d\t%s\t%s\t%s\t%s\t%s", r.Shard, r.State, cli.Dash(leader), r.Epoch,
			inSyncText(r.InSync, r.Acknowledge), cli.Dash(strings.Join(others, ", ")), known(r.Start), known(r.HW), known(r.End))
		if r.Archived != nil {
			fmt.Fprintf(table, "\t%d-%d", r.Archived[0], r.Archived[1]-1)
		} else if archives {
			fmt.Fprint(table, "\t-")
		}
		if long {
			fmt.Fprintf(table, "\t%s\t%s", hashShare(r.HashRange), cli.Dash(strings.Join(r.Parents, ",")))
		}
		fmt.Fprintln(table)
	}
}

func inSyncText(nodes []string, acknowledge string) string {
	if acknowledge == "two" {
		return strings.Join(nodes, ",") + " (any two)"
	}
	return cli.Dash(strings.Join(nodes, ","))
}

func printDataKeys(w io.Writer, rows []control.DataKey) {
	for _, r := range rows {
		if r.Retired == "" {
			fmt.Fprintf(w, "data key %d, wrapped by %s: in use since %s\n", r.ID, r.KeyID, r.Created)
		} else {
			fmt.Fprintf(w, "data key %d, wrapped by %s: used until %s, needed until %s\n", r.ID, r.KeyID, r.Retired, r.Needed)
		}
	}
	if slices.ContainsFunc(rows, func(r control.DataKey) bool { return r.Retired != "" }) {
		fmt.Fprintln(w, "An outage or a longer retention postpones these dates. Backups need their keys for as long as they exist.")
	}
	if len(rows) > 0 {
		fmt.Fprintln(w)
	}
}

func printStreamQueues(table io.Writer, rows []streamQueueRow) {
	if len(rows) == 0 {
		return
	}
	header := "\nQUEUE\tSTATUS\t"
	if rows[0].Leader != nil {
		header += "LEADER\t"
	}
	fmt.Fprintln(table, header+backlogColumns)
	for _, r := range rows {
		fmt.Fprintf(table, "%s\t%s\t", r.Name, withStandby(r.Status, r.Standby))
		if r.Leader != nil {
			fmt.Fprintf(table, "%s\t", cmp.Or(*r.Leader, "OFFLINE"))
		}
		fmt.Fprintln(table, r.Backlog.columns())
	}
}
