package operate

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"shardstream/broker/backup"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/internal/bucket"
	"shardstream/internal/membudget"
	"shardstream/internal/mtls"
	"shardstream/internal/text"
)

// bucketFlags name the location of backups.
type bucketFlags struct {
	Location string `arg:"" help:"A directory, or s3://BUCKET/PREFIX. S3 takes its credentials and region from the AWS environment variables and profiles."`
	s3Flags
	cli.JSONFlag
}

type s3Flags struct {
	S3Endpoint     string `name:"s3-endpoint" env:"SHARDSTREAM_S3_ENDPOINT" placeholder:"URL" group:"S3:" help:"Address of an S3-compatible server (default: AWS)."`
	S3VirtualHosts bool   `name:"s3-virtual-hosts" env:"SHARDSTREAM_S3_VIRTUAL_HOSTS" group:"S3:" help:"Use virtual-hosted-style bucket addresses at --s3-endpoint, as Alibaba OSS and Tencent COS require."`
}

func (f *bucketFlags) open(e *cli.Env) (bucket.Bucket, error) {
	return bucket.S3Config{Endpoint: f.S3Endpoint, VirtualHosts: f.S3VirtualHosts, Flags: "--s3-"}.Open(e.Ctx, f.Location)
}

// withProgress calls run, and shows its progress on a terminal.
func (f *bucketFlags) withProgress(e *cli.Env, verb string, run func(*backup.Progress) error) (*backup.Progress, error) {
	membudget.ProcessLimits() // so that the garbage collector keeps a job within its container's limit
	var p backup.Progress
	began := time.Now()
	defer text.Progress(e.Progress(!f.JSON), func(time.Duration) string {
		return fmt.Sprintf("%s %s of %s, %s/s",
			verb, text.Count(p.Done.Load()), text.Plural(p.Total.Load(), "record"), text.Bytes(text.PerSecond(p.Bytes.Load(), time.Since(began))))
	})()
	err := run(&p)
	if e.Ctx.Err() != nil { // a plain cancellation could exit with status 0, which a script would take for success
		err = errors.New("interrupted")
	}
	return &p, err
}

func describeBackup(s backup.Summary) string {
	return fmt.Sprintf("%s, %s, %s", text.Plural(s.Streams, "stream"), text.Plural(s.Shards, "shard"), text.Plural(s.Records, "record"))
}

// BackupCmd is `shardstream backup`.
type BackupCmd struct {
	bucketFlags
	connect.BrokerFlags `set:"role=backup"`

	Keep   time.Duration `env:"-" placeholder:"DURATION" want:"at least 1h" help:"After the backup, delete this cluster's backups that are older than this, such as 7d; at least 1h (default: keep all)."`
	Verify bool          `env:"-" help:"Read the whole backup back, and check its checksums."`
	DryRun bool          `env:"-" help:"Only count what would be copied and deleted."`

	AlertAfter      time.Duration `env:"-" default:"25h" placeholder:"DURATION" want:"at least 0" group:"Alerts:" help:"The cluster raises an alert if the location gets no complete backup for this long. 0 means never (${default})."`
	DropCluster     []string      `env:"-" placeholder:"ID" group:"Backups of other clusters:" help:"After a complete backup, delete all backups that this other cluster has in the location. It asks first."`
	Forget          bool          `env:"-" group:"Alerts:" help:"Make no backup. The cluster forgets the location, and raises no more alerts for it. The backups stay."`
	cli.ConfirmFlag `group:"Backups of other clusters:"`
}

func (BackupCmd) Help() string {
	return `Copies the metadata, the records, the queues and the consumers' checkpoints while the cluster runs. Each run copies only
the records that the location lacks, so you can run it every few minutes, and retry it after an interruption.

To list the backups, run 'shardstream restore LOCATION --list'. --profile selects the brokers, but not the credentials for S3.

If a shard is unreadable, the backup has everything else. The command then lists what is missing, and exits with status 1.

A backup has no certificates, access keys or encryption keys. Keep those elsewhere. Records of encrypted streams stay
encrypted; anyone who can read the location can read all other records.

Examples:
  shardstream backup /mnt/backups/shardstream
  shardstream backup s3://backups/shardstream --profile cluster --certs cluster/certs/backup --keep 7d
  shardstream backup s3://backups/shardstream --s3-endpoint https://minio.example.org --verify`
}

// guessedSubcommands lists words that users mean as subcommands. As a location, each would copy all records to the working directory.
var guessedSubcommands = strings.Fields("help list ls status describe show info create start run verify check restore delete remove rm prune forget")

type backupReport struct {
	backup.Result
	Location       string `json:"location"`
	NewRecords     int64  `json:"newRecords"` // including entries of ledgers
	NewBytes       int64  `json:"newBytes"`
	DeletedBackups int    `json:"deletedBackups"`
	DeletedBytes   int64  `json:"deletedBytes"`

	lines []string
}

func (r *backupReport) say(format string, args ...any) {
	r.lines = append(r.lines, fmt.Sprintf(format, args...))
}

// backupExpiryWarning is how long before its certificate expires a backup warns. No status or alert covers that certificate.
const backupExpiryWarning = 14 * 24 * time.Hour

func (c *BackupCmd) Run(e *cli.Env) (err error) {
	if c.Forget && (c.DryRun || c.Verify || c.Keep != 0 || len(c.DropCluster) > 0) {
		return cli.Usagef("--forget makes no backup: leave out --dry-run, --verify, --keep and --drop-cluster")
	}
	if _, err := os.Lstat(c.Location); err != nil && !c.Forget && slices.Contains(guessedSubcommands, strings.ToLower(c.Location)) {
		return cli.Usagef("%q is neither a subcommand nor an existing path. To list backups, run 'shardstream restore LOCATION --list'. "+
			"If you mean a path, write ./%[1]s", c.Location)
	}
	for _, id := range c.DropCluster {
		if !backup.IsSeries(id) {
			return cli.Usagef("--drop-cluster %s: want a cluster's whole id, as 'shardstream restore --list --long' shows it", id)
		}
	}
	b, err := c.open(e)
	if err != nil {
		return cli.Usagef("%w", err)
	}
	cluster := &backup.Cluster{Brokers: c.Broker}
	defer cluster.Close()
	roles := []mtls.Role{mtls.Backup, mtls.Gateway, mtls.Broker}
	if c.Forget {
		roles = mtls.Roles
	}
	if cluster.TLS, err = connect.OpenCerts(mtls.Config{Dir: c.Certs, Roles: roles}); err != nil {
		return err
	}
	if cluster.TLS != nil && time.Until(cluster.TLS.Expiry()) < backupExpiryWarning {
		fmt.Fprintf(e.Stderr, "warning: the backup certificate expires at %s: run 'shardstream certs renew'\n",
			cluster.TLS.Expiry().UTC().Format(time.RFC3339))
	}
	location := backup.LocationName(c.Location, c.S3Endpoint)
	if c.Forget {
		if err := backup.Forget(e.Ctx, cluster, location); err != nil {
			return err
		}
		return c.Printf(e, map[string]string{"forgotten": location}, "the cluster has forgotten %s", location)
	}
	if !c.JSON && !c.DryRun {
		fmt.Fprintf(e.Stderr, "backing up the cluster at %s to %s\n", strings.Join(c.Broker, ","), location)
	}
	report := backupReport{Location: location}
	err = c.backUp(e, b, cluster, location, &report)
	if !c.DryRun {
		// Report failures to the cluster too, for its alerts. If the report fails, warn only if a backup was written.
		if err := backup.NoteOutcome(e.Ctx, cluster, location, report.Result, err, c.AlertAfter); err != nil && report.Name != "" {
			e.Log.Warn("the cluster's alerts do not know of this backup", "error", err)
		}
	}
	if report.Name != "" {
		err = cmp.Or(err, c.Printf(e, report, "%s", strings.Join(report.lines, "\n")))
	}
	return err
}

// backupHeap keeps the garbage collector from emptying the pools of buffers and encoders many times per second.
const backupHeap = 64 << 20

func (c *BackupCmd) create(e *cli.Env, b bucket.Bucket, cluster backup.Source, location string) (made backup.Result, copied *backup.Progress, err error) {
	copied, err = c.withProgress(e, "copied", func(p *backup.Progress) (err error) {
		made, err = backup.Create(e.Ctx, b, cluster, backup.Options{Location: location, DryRun: c.DryRun, AuditAll: c.Verify}, p)
		return err
	})
	return made, copied, err
}

// backUp makes the backup, and then carries out --verify, --keep and --drop-cluster. r.Name is set if the backup was written,
// even if a later step fails.
func (c *BackupCmd) backUp(e *cli.Env, b bucket.Bucket, cluster backup.Source, location string, r *backupReport) error {
	membudget.SetMinHeap(backupHeap)
	made, copied, err := c.create(e, b, cluster, location)
	if bucket.IsFull(err) && c.Keep > 0 { // --keep normally prunes after a backup, which a full location would never allow
		freed, pruneErr := backup.Prune(e.Ctx, b, made, time.Now().Add(-c.Keep), false)
		if pruneErr != nil {
			return fmt.Errorf("%w, and old backups could not be deleted: %w", err, pruneErr)
		}
		if freed != (backup.Deletion{}) {
			r.DeletedBackups, r.DeletedBytes = freed.Backups, freed.Bytes
			fmt.Fprintf(e.Stderr, "warning: the location is full, so --keep has first deleted %s, %s\n",
				text.Plural(freed.Backups, "old backup"), text.Bytes(freed.Bytes))
			made, copied, err = c.create(e, b, cluster, location)
		}
	}
	if bucket.IsFull(err) {
		return fmt.Errorf("the location is full: add space, or delete old backups with a shorter --keep (%w)", err)
	} else if err != nil {
		return err
	}
	r.Result, r.NewRecords, r.NewBytes = made, copied.Total.Load(), copied.Bytes.Load()
	if c.DryRun {
		r.say("dry run: %s; would copy %s", describeBackup(r.Summary), text.Plural(r.NewRecords, "record"))
	} else {
		r.say("backup %s: %s; %s copied", r.Name, describeBackup(r.Summary), text.Bytes(r.NewBytes))
	}
	r.lines = append(r.lines, describeOmissions(r.Summary)...)
	if len(r.Deleted) > 0 {
		r.say("left out, because they were deleted during the backup: %s", strings.Join(r.Deleted, ", "))
	}
	for _, w := range r.Warnings {
		r.say("warning: %s", w)
	}
	if c.Verify && !c.DryRun {
		k, err := backup.Open(e.Ctx, b, backup.Choice{Name: r.Name})
		if err != nil {
			return err
		}
		read, err := c.withProgress(e, "verified", func(p *backup.Progress) error { return k.Verify(e.Ctx, p) })
		if err != nil {
			return err
		}
		r.say("verified %s", text.Bytes(read.Bytes.Load()))
	}
	if err := c.deleteOld(e, b, r); err != nil {
		return cmp.Or(r.Incomplete(), fmt.Errorf("the backup is complete, but old backups could not be deleted: %v", err))
	}
	return r.Incomplete()
}

// deleteOld carries out --keep and --drop-cluster.
func (c *BackupCmd) deleteOld(e *cli.Env, b bucket.Bucket, r *backupReport) error {
	verb := "deleted"
	if c.DryRun {
		verb = "would delete"
	}
	count := func(d backup.Deletion, what string) {
		r.DeletedBackups, r.DeletedBytes = r.DeletedBackups+d.Backups, r.DeletedBytes+d.Bytes
		r.say("%s %s, %s", verb, what, text.Bytes(d.Bytes))
	}
	if c.Keep > 0 {
		d, err := backup.Prune(e.Ctx, b, r.Result, time.Now().Add(-c.Keep), c.DryRun)
		if err != nil {
			return err
		}
		count(d, text.Plural(d.Backups, "old backup"))
		if d.Backups == 0 && !c.DryRun && e.Ctx.Err() == nil {
			// Nothing was due for deletion, so probe the permission to delete. Otherwise its lack would show only when the first
			// backup has become old.
			if err := b.Delete(e.Ctx, "no-such-object"); err != nil {
				r.Warnings = append(r.Warnings, "--keep will fail: "+err.Error())
				r.say("warning: --keep will fail: %v", err)
			}
		}
		for _, id := range r.Others {
			if !slices.Contains(c.DropCluster, id) {
				r.say("kept the backups of cluster %s; if nobody needs them, add --drop-cluster %s", id, id)
			}
		}
	}
	for _, id := range c.DropCluster {
		if id == r.Cluster {
			return fmt.Errorf("--drop-cluster %s names this cluster: use --keep for its backups", id)
		}
		// A rival is another cluster that uses the location and probably still runs. If this cluster was restored from it, this
		// cluster may be only a practice restore, and must not delete the original's backups.
		if id == r.Rival && id == r.FromCluster {
			return fmt.Errorf("--drop-cluster %s: this cluster was restored from that one, which has made backups since and probably still runs. "+
				"Give this cluster another location, or wait a day after that cluster's last backup", id)
		}
		if r.Incomplete() != nil {
			r.say("kept the backups of cluster %s, because this backup is incomplete", id)
			continue
		}
		d, err := c.drop(e, b, id)
		if err != nil {
			return err
		}
		count(d, text.Plural(d.Backups, "backup")+" of cluster "+id)
		if r.Rival == id {
			r.Rival = ""
		}
	}
	return nil
}

// drop deletes the backups of another cluster, once the operator has confirmed.
func (c *BackupCmd) drop(e *cli.Env, b bucket.Bucket, id string) (backup.Deletion, error) {
	if !c.Yes && !c.DryRun {
		d, err := backup.Drop(e.Ctx, b, id, true)
		if err != nil || d == (backup.Deletion{}) {
			return d, err
		}
		action := fmt.Sprintf("This deletes %s of cluster %s permanently, %s", text.Plural(d.Backups, "backup"), id, text.Bytes(d.Bytes))
		if err := c.Confirm(e, action, "yes"); err != nil {
			return backup.Deletion{}, fmt.Errorf("--drop-cluster: %w", err)
		}
	}
	return backup.Drop(e.Ctx, b, id, c.DryRun)
}

// describeOmissions returns a line for each shard of which a backup lacks records.
func describeOmissions(s backup.Summary) (lines []string) {
	for _, omission := range s.Omissions {
		lines = append(lines, "INCOMPLETE: the backup lacks "+omission.String())
	}
	return lines
}
