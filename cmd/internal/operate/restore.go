package operate

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"uuid"

	"shardstream/admin/health"
	"shardstream/broker/backup"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/internal/bucket"
	"shardstream/internal/loss"
	"shardstream/internal/text"
	"shardstream/internal/values"
	"shardstream/placement"
)

// RestoreCmd is `shardstream restore`.
type RestoreCmd struct {
	bucketFlags
	DataDir   string   `default:"./shardstream-data" placeholder:"DIR" help:"The data directory to create. It must be empty or absent (${default})."`
	Nodes     []string `env:"-" placeholder:"NAME" group:"Clusters of several brokers:" help:"The node ids of the new cluster's brokers, comma-separated (default: only --node-id)."`
	NodeID    string   `default:"dev" placeholder:"NAME" group:"Clusters of several brokers:" help:"The broker whose directory to create (${default})."`
	Backup    string   `env:"-" placeholder:"NAME" group:"Which backup:" help:"The backup to restore (default: the newest, or the first that reaches --until)."`
	Until     string   `env:"-" placeholder:"TIME" group:"Which backup:" help:"Omit the records that arrived after this time, such as 2026-03-01T12:00:00Z, '2026-03-01 12:00' (local time) or 2h (ago)."`
	ClusterID string   `env:"-" placeholder:"ID" group:"Clusters of several brokers:" help:"The id that the restore of the first broker printed (default: a new id)."`
	List      bool     `env:"-" help:"Only list the backups."`
	DryRun    bool     `env:"-" help:"Only read the backup, check its checksums, and show what each broker would get."`

	cli.LossFlag `group:"Which backup:"`

	FromCluster string `env:"-" placeholder:"ID" group:"Which backup:" help:"Choose only among the backups of this cluster. Needed if several clusters have used the location side by side."`
	Long        bool   `env:"-" help:"With --list: also show each backup's cluster, gaps and metadata level (default on a terminal, without --json)."`

	Archive              string `placeholder:"LOCATION" group:"Archive:" help:"The new cluster's --archive. Shards that had archived records are restored there (default: all records go to the disks)."`
	connect.ArchiveFlags `group:"Archive:"`

	// The Helm chart restores all brokers at once, so no broker can print the id for the others.
	Seed uuid.UUID `hidden:"" env:"-" help:"Derive the cluster's id from this random UUID."`
}

func (RestoreCmd) Help() string {
	return `Creates one broker's data directory for a new cluster. Run it on one broker's machine first. It prints the flags
for the other machines. Then start the brokers as usual. Each broker restores its share of the shards, and copies the other shards
from its peers. The names need not be those of the previous brokers.

Each shard that was open is closed where the backup ends, and a new shard takes its new records. So no sequence number
is used twice, and consumers continue as after a reshard. Mappings and channels wait for 'shardstream cluster resume-deliveries'.

This command restores all streams. To get one stream back into a running cluster, use 'shardstream stream restore'.

Examples:
  shardstream restore s3://backups/shardstream --list
  shardstream restore s3://backups/shardstream --dry-run
  shardstream restore s3://backups/shardstream --nodes a,b,c --node-id a --data-dir /var/lib/shardstream
  shardstream restore /mnt/backups/shardstream --until 2026-03-01T12:00:00Z && shardstream dev`
}

func (c *RestoreCmd) Run(e *cli.Env) error {
	nodes := slices.Compact(slices.Sorted(slices.Values(c.Nodes)))
	if len(nodes) == 0 {
		nodes = []string{c.NodeID}
	}
	writesNode := !c.DryRun && !c.List
	if slices.Contains(nodes, "") || (writesNode && !slices.Contains(nodes, c.NodeID)) {
		return cli.Usagef("--node-id %q must be one of --nodes, and no name may be empty", c.NodeID)
	}
	until, err := c.until(time.Now())
	if err != nil {
		return err
	}
	b, err := c.open(e)
	if err != nil {
		return cli.Usagef("%w", err)
	}
	if c.List {
		return c.list(e, b)
	}
	k, err := backup.Open(e.Ctx, b, backup.Choice{Name: c.Backup, Series: c.FromCluster, Until: until})
	if err != nil {
		return err
	}
	if c.Archive != "" {
		archive, err := c.OpenArchive(e.Ctx, c.Archive)
		if err != nil {
			return cli.Usagef("--archive: %w", err)
		}
		k.UseArchive(archive, c.Archive)
	} else if k.HadArchive() {
		e.Log.Warn("the cluster had an archive; without --archive, the brokers' disks get all its records")
	}
	if err := loss.Check(restoreLosses(k, until), c.AcceptLoss); err != nil {
		return err
	}
	report := struct {
		backup.Summary
		ClusterID string           `json:"clusterId"`
		Bytes     map[string]int64 `json:"bytesByNode"`
		Until     time.Time        `json:"until,omitzero"`
		Wait      bool             `json:"deliveriesWait,omitempty"`
	}{Summary: k.Summary(), Until: until, Wait: k.HasDeliveries()}
	if report.ClusterID, err = k.ClusterID(c.ClusterID, nodes); err != nil {
		return cli.Usagef("%w", err)
	}
	if c.Seed != uuid.Nil() {
		report.ClusterID = health.SeedSuccessorID(report.ClusterID, c.Seed)
	}
	_, report.Bytes = k.Shares(nodes)
	c.checkRoom(e, report.Bytes[c.NodeID])
	done, err := c.withProgress(e, "read", func(p *backup.Progress) error {
		if c.DryRun {
			return k.Verify(e.Ctx, p)
		}
		return k.Restore(e.Ctx, c.DataDir, report.ClusterID, c.NodeID, nodes, p)
	})
	if err != nil {
		return err
	}
	lines := []string{fmt.Sprintf("backup %s: %s", report.Name, describeBackup(report.Summary)), "made by cluster " + report.Lineage.String()}
	lines = append(lines, describeOmissions(report.Summary)...)
	// sameRecords has the flags that make the other brokers restore exactly the same records.
	sameRecords := "--backup " + report.Name
	if !until.IsZero() {
		lines = append(lines, "omits the records that arrived after "+until.Format(time.RFC3339Nano))
		sameRecords += " --until " + until.Format(time.RFC3339Nano)
	}
	if len(c.AcceptLoss) > 0 {
		sameRecords += " --accept-loss " + strings.Join(c.AcceptLoss, ",")
	}
	if c.DryRun {
		lines = append(lines, "dry run: all checksums are right")
		for _, node := range nodes {
			lines = append(lines, fmt.Sprintf("broker %s would restore about %s", node, text.Bytes(report.Bytes[node])))
		}
	} else {
		lines = append(lines, fmt.Sprintf("restored %s for broker %s in %s", text.Bytes(done.Bytes.Load()), c.NodeID, c.DataDir))
		if len(nodes) > 1 && c.ClusterID == "" && c.Seed == uuid.Nil() {
			lines = append(lines, fmt.Sprintf("For the other brokers, change --node-id and add: %s --cluster-id %s", sameRecords, report.ClusterID))
		}
	}
	if report.Wait {
		lines = append(lines, e.Advice("Mappings and channels will wait. If this cluster replaces the one that made the backup, "+
			"start it, and run 'shardstream cluster resume-deliveries'."))
	}
	if k.HasMirrors() {
		lines = append(lines, "Mirrors will be BROKEN, and will not read their sources: recreate or promote them.")
	}
	if k.Encrypted() {
		lines = append(lines, "Some streams are encrypted: give the gateways the previous cluster's keyring or key service.")
	}
	return c.Printf(e, report, "%s", strings.Join(lines, "\n"))
}

// restoreLosses returns the reasons why a restore would lack records. The losses have names instead of numbers, because a backup
// cannot count the records that it never read.
func restoreLosses(k *backup.Backup, until time.Time) (losses []loss.Loss) {
	summary := k.Summary()
	if err := summary.Incomplete(); err != nil {
		losses = append(losses, loss.Named("incomplete", "%v. 'restore --list --long' shows the complete backups", err))
	}
	if until.IsZero() {
		return losses
	}
	if trimmed := k.Trimmed(); len(trimmed) > 0 {
		losses = append(losses, loss.Named("trimmed", "--until does not undo the trims or size limits of %s (%s). "+
			"To get their deleted records, name an earlier backup with --backup", text.Plural(len(trimmed), "stream"), strings.Join(trimmed, ", ")))
	}
	if summary.Records == 0 {
		losses = append(losses, loss.Named("empty", "--until is before the backup's first record, so all streams would be empty"))
	}
	return losses
}

// checkRoom warns if this broker's share does not fit. It does not refuse, because the size is that before compression.
func (c *RestoreCmd) checkRoom(e *cli.Env, bytes int64) {
	free, err := vfs.Disk{}.Free(c.DataDir)
	if err != nil {
		free, err = vfs.Disk{}.Free(filepath.Dir(filepath.Clean(c.DataDir)))
	}
	if disk := (placement.Disk{Capacity: max(1, free)}); err == nil && !c.DryRun && !disk.Fits(bytes, placement.CopyLimit) {
		e.Log.Warn("the records fit on this disk only if they compress; consider more --nodes or a larger disk",
			"missing", text.Bytes(bytes-disk.Room(placement.CopyLimit)))
	}
}

// until is like parseUntil, but refuses a relative time such as 2h if several brokers must agree on it. Each broker restores at
// another moment, and would get another time.
func (c *RestoreCmd) until(now time.Time) (time.Time, error) {
	at, err := parseUntil(c.Until, now)
	if err != nil {
		return at, err
	}
	// A relative time moves with the present, and an absolute time does not.
	tomorrow, _ := parseUntil(c.Until, now.AddDate(0, 0, 1))
	isRelative := tomorrow.Sub(at) > time.Second
	hasSeveralBrokers := c.ClusterID != "" || c.Seed != uuid.Nil()
	if isRelative && hasSeveralBrokers {
		return time.Time{}, cli.Usagef("--until %s: all brokers must restore up to the same time, so give a date, such as %s",
			c.Until, at.Format(time.RFC3339))
	}
	return at, nil
}

// parseUntil returns the time of --until in UTC, or the zero time.
func parseUntil(until string, now time.Time) (time.Time, error) {
	if until == "" {
		return time.Time{}, nil
	}
	at, err := values.Time(until, now)
	if err != nil {
		return time.Time{}, cli.Usagef("--until %s: %w", until, err)
	}
	if values.IsDay(until) {
		return time.Time{}, cli.Usagef("--until %s can mean the start or the end of that day: write %sT00:00 or %[2]sT23:59:59.999",
			until, at.Format(time.DateOnly))
	}
	return at.UTC().Truncate(time.Millisecond), nil
}

// list prints the backups. Scripts get only the names on stdout, unless they ask for more.
func (c *RestoreCmd) list(e *cli.Env, b bucket.Bucket) error {
	entries, err := backup.List(e.Ctx, b, c.FromCluster)
	switch {
	case err != nil:
		return err
	case len(entries) == 0:
		return fmt.Errorf("there is no backup in %s", c.Location)
	case c.Long && c.JSON:
		return cli.PrintJSON(e.Stdout, entries)
	case c.Long || (!c.JSON && text.IsTerminal(e.Stdout)):
		return printBackups(e.Stdout, entries)
	}
	var names []string
	alike := true
	for _, b := range entries {
		names, alike = append(names, b.Name), alike && b.Cluster == entries[0].Cluster && b.Problem == ""
	}
	if !alike && !c.JSON {
		_ = printBackups(e.Stderr, entries) // the names alone would mislead
	}
	return c.Printf(e, names, "%s", strings.Join(names, "\n"))
}

func printBackups(w io.Writer, entries []backup.Entry) error {
	table := cli.NewTable(w)
	fmt.Fprintln(table, "BACKUP\tSTATE\tCLUSTER\tLEVEL")
	for _, b := range entries {
		level := "-"
		if b.Level != 0 {
			level = fmt.Sprint(b.Level)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", b.Name, cmp.Or(b.Problem, "complete"), b.Lineage, level)
	}
	return table.Flush()
}
