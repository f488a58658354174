package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"shardstream/backup"
	"shardstream/internal/bucket"
	"shardstream/internal/health"
	"shardstream/internal/text"
	"shardstream/mtls"
)

// bucketFlags name the location of backups.
type bucketFlags struct {
	Location   string `arg:"" help:"A directory, or s3://BUCKET/PREFIX. S3 takes its credentials and region from AWS's variables and profiles."`
	S3Endpoint string `name:"s3-endpoint" placeholder:"URL" help:"Address of an S3-compatible server (default: AWS)."`
	JSON       bool   `name:"json" help:"Print JSON."`
}

// withProgress runs f, and shows its progress on a terminal.
func (f *bucketFlags) withProgress(e *env, verb string, run func(*backup.Progress) error) (*backup.Progress, error) {
	var p backup.Progress
	defer text.Progress(e.progress(!f.JSON), func(since time.Duration) string {
		return fmt.Sprintf("%s %s of %s, %s/s", verb, text.Count(p.Done.Load()), text.Plural(p.Total.Load(), "record"), text.Bytes(text.PerSecond(p.Bytes.Load(), since)))
	})()
	err := run(&p)
	if e.ctx.Err() != nil { // a script must not take the command for done
		err = errors.New("interrupted")
	}
	return &p, err
}

func describeBackup(s backup.Summary) string {
	return fmt.Sprintf("%s, %s, %s", text.Plural(s.Streams, "stream"), text.Plural(s.Shards, "shard"), text.Plural(s.Records, "record"))
}

type backupCmd struct {
	bucketFlags
	Broker []string      `default:"127.0.0.1:7070" placeholder:"HOST:PORT" help:"gRPC addresses of brokers, repeatable or comma-separated (${default})."`
	Certs  string        `placeholder:"DIR" help:"Your folder from 'shardstream certs issue backup', if the cluster uses TLS."`
	Keep   time.Duration `env:"-" placeholder:"TIME" help:"After a successful backup, delete the backups that are older than this, such as 168h (default: keep all)."`
	Verify bool          `env:"-" help:"Read the whole backup back, and check its checksums."`
	DryRun bool          `env:"-" help:"Only count what would be copied and deleted."`
}

func (backupCmd) Help() string {
	return `Copies the metadata, the records, the queues and the consumers' checkpoints while the cluster runs. Each run copies only
the records that the location lacks, so you can run it every few minutes, and repeat it after an interruption.

A backup has no certificates, access keys or encryption keys. Keep those elsewhere. Records of encrypted streams stay
encrypted; anyone who can read the location can read all other records.

Examples:
  shardstream backup /mnt/backups/shardstream
  shardstream backup s3://backups/shardstream --certs certs/backup --keep 168h
  shardstream backup s3://backups/shardstream --s3-endpoint https://minio.example.org --verify`
}

func (c *backupCmd) Run(e *env) (err error) {
	if c.Keep != 0 && c.Keep < time.Hour {
		return usagef("--keep %v: want at least 1h", c.Keep)
	}
	b, err := bucket.Open(e.ctx, c.Location, c.S3Endpoint)
	if err != nil {
		return usageError{err}
	}
	cluster := &backup.Cluster{Brokers: c.Broker}
	defer cluster.Close()
	if c.Certs != "" {
		if cluster.TLS, err = mtls.Open(mtls.Config{Dir: c.Certs, Roles: []mtls.Role{mtls.Backup, mtls.Gateway, mtls.Broker}}); err != nil {
			return fmt.Errorf("--certs %s: %w", c.Certs, err)
		}
	}
	var report struct {
		backup.Summary
		NewRecords     int64 `json:"newRecords"` // including entries of ledgers
		NewBytes       int64 `json:"newBytes"`
		DeletedBackups int   `json:"deletedBackups"`
		DeletedBytes   int64 `json:"deletedBytes"`
	}
	copied, err := c.withProgress(e, "copied", func(p *backup.Progress) (err error) {
		report.Summary, err = backup.Create(e.ctx, b, cluster, c.DryRun, p)
		return err
	})
	if err != nil {
		return err
	}
	report.NewRecords, report.NewBytes = copied.Total.Load(), copied.Bytes.Load()
	lines := []string{fmt.Sprintf("backup %s: %s; %s copied", report.Name, describeBackup(report.Summary), text.Bytes(report.NewBytes))}
	deleted := "deleted"
	if c.DryRun {
		lines[0], deleted = fmt.Sprintf("dry run: %s; would copy %s", describeBackup(report.Summary), text.Plural(report.NewRecords, "record")), "would delete"
	} else if c.Verify {
		k, err := backup.Open(e.ctx, b, report.Name, time.Time{})
		if err != nil {
			return err
		}
		read, err := c.withProgress(e, "verified", func(p *backup.Progress) error { return k.Verify(e.ctx, p) })
		if err != nil {
			return err
		}
		lines = append(lines, "verified "+text.Bytes(read.Bytes.Load()))
	}
	if len(report.Deleted) > 0 {
		lines = append(lines, "left out, because they were deleted during the backup: "+strings.Join(report.Deleted, ", "))
	}
	if c.Keep > 0 {
		if report.DeletedBackups, report.DeletedBytes, err = backup.Prune(e.ctx, b, time.Now().Add(-c.Keep), c.DryRun); err != nil {
			return fmt.Errorf("the backup is complete, but old backups could not be deleted: %v", err)
		}
		lines = append(lines, fmt.Sprintf("%s %s, %s", deleted, text.Plural(report.DeletedBackups, "old backup"), text.Bytes(report.DeletedBytes)))
	}
	return c.print(e, report, lines...)
}

func (f *bucketFlags) print(e *env, report any, lines ...string) error {
	if f.JSON {
		return printJSON(e.stdout, report)
	}
	_, err := fmt.Fprintln(e.stdout, strings.Join(lines, "\n"))
	return err
}

type restoreCmd struct {
	bucketFlags
	DataDir   string   `default:"./shardstream-data" placeholder:"DIR" help:"The data directory to create. It must be empty or absent (${default})."`
	Nodes     []string `env:"-" placeholder:"NAME" help:"The node ids of the new cluster's brokers, comma-separated (default: only --node-id)."`
	NodeID    string   `default:"dev" placeholder:"NAME" help:"The broker whose directory to create (${default})."`
	Backup    string   `env:"-" placeholder:"NAME" help:"The backup to restore (default: the newest, or the first that reaches --until)."`
	Until     string   `env:"-" placeholder:"TIME" help:"Omit the records that arrived after this time, such as 2026-03-01T12:00:00Z."`
	ClusterID string   `env:"-" placeholder:"ID" help:"The id that the restore of the first broker printed (default: a new id)."`
	List      bool     `env:"-" help:"Only list the backups."`
	DryRun    bool     `env:"-" help:"Only read the backup, check its checksums, and show what each broker would get."`

	Archive         string `placeholder:"LOCATION" help:"The new cluster's --archive. Shards that had archived records are restored there (default: all records go to the disks)."`
	ArchiveEndpoint string `placeholder:"URL" help:"Address of an S3-compatible server for --archive (default: AWS)."`

	// The Helm chart restores all brokers at once, so no broker can print the id for the others.
	Seed uuid.UUID `hidden:"" env:"-" help:"Derive the cluster's id from this random UUID."`
}

func (restoreCmd) Help() string {
	return `Creates one broker's data directory for a new cluster. Run it on one broker's machine first. It prints the flags
for the other machines. Then start the brokers as usual. Each broker restores its share of the shards, and copies the other shards
from its peers. The names need not be those of the previous brokers.

Each shard that was open is closed where the backup ends, and a new shard takes its new records. So no sequence number
is used twice, and consumers continue as after a reshard.

Examples:
  shardstream restore s3://backups/shardstream --list
  shardstream restore s3://backups/shardstream --dry-run
  shardstream restore s3://backups/shardstream --nodes a,b,c --node-id a --data-dir /var/lib/shardstream
  shardstream restore /mnt/backups/shardstream --until 2026-03-01T12:00:00Z && shardstream dev`
}

func (c *restoreCmd) Run(e *env) error {
	nodes := slices.Compact(slices.Sorted(slices.Values(c.Nodes)))
	if len(nodes) == 0 {
		nodes = []string{c.NodeID}
	}
	if slices.Contains(nodes, "") || !slices.Contains(nodes, c.NodeID) && !c.DryRun && !c.List {
		return usagef("--node-id %q must be one of --nodes, and no name may be empty", c.NodeID)
	}
	until, err := time.Parse(time.RFC3339, c.Until)
	if err != nil && c.Until != "" {
		return usagef("--until %s: want a time such as 2026-03-01T12:00:00Z", c.Until)
	}
	b, err := bucket.Open(e.ctx, c.Location, c.S3Endpoint)
	if err != nil {
		return usageError{err}
	}
	if c.List {
		names, err := backup.Names(e.ctx, b)
		if err == nil && len(names) == 0 {
			err = fmt.Errorf("there is no backup in %s", c.Location)
		}
		if err != nil {
			return err
		}
		return c.print(e, names, names...)
	}
	k, err := backup.Open(e.ctx, b, c.Backup, until)
	if err != nil {
		return err
	}
	if c.Archive != "" {
		archive, err := bucket.Open(e.ctx, c.Archive, c.ArchiveEndpoint)
		if err != nil {
			return usagef("--archive: %w", err)
		}
		k.UseArchive(archive, c.Archive)
	} else if k.HadArchive() {
		e.log.Warn("the cluster had an archive; without --archive, the brokers' disks get all its records")
	}
	report := struct {
		backup.Summary
		ClusterID string           `json:"clusterId"`
		Bytes     map[string]int64 `json:"bytesByNode"`
	}{Summary: k.Summary()}
	if report.ClusterID, err = k.ClusterID(c.ClusterID, nodes); err != nil {
		return usageError{err}
	}
	if c.Seed != uuid.Nil {
		report.ClusterID = health.SeedSuccessorID(report.ClusterID, c.Seed)
	}
	_, report.Bytes = k.Shares(nodes)
	done, err := c.withProgress(e, "read", func(p *backup.Progress) error {
		if c.DryRun {
			return k.Verify(e.ctx, p)
		}
		return k.Restore(e.ctx, c.DataDir, report.ClusterID, c.NodeID, nodes, p)
	})
	if err != nil {
		return err
	}
	lines := []string{fmt.Sprintf("backup %s: %s", report.Name, describeBackup(report.Summary))}
	if c.DryRun {
		lines = append(lines, "dry run: all checksums are right")
		for _, node := range nodes {
			lines = append(lines, fmt.Sprintf("broker %s would restore about %s", node, text.Bytes(report.Bytes[node])))
		}
	} else {
		lines = append(lines, fmt.Sprintf("restored %s for broker %s in %s", text.Bytes(done.Bytes.Load()), c.NodeID, c.DataDir))
		if len(nodes) > 1 && c.ClusterID == "" && c.Seed == uuid.Nil {
			lines = append(lines, fmt.Sprintf("For the other brokers, change --node-id and add: --backup %s --cluster-id %s", report.Name, report.ClusterID))
		}
	}
	if k.Encrypted() {
		lines = append(lines, "Some streams are encrypted: give the gateways the previous cluster's keyring or key service.")
	}
	return c.print(e, report, lines...)
}
