package operate

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"shardstream/broker/backup"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/streamrestore"
	"shardstream/internal/membudget"
	"shardstream/internal/text"
	"shardstream/internal/values"
)

// StreamRestoreCmd is `shardstream stream restore`.
type StreamRestoreCmd struct {
	Name string `arg:"" help:"The name that the stream has in the backup."`
	From string `required:"" env:"-" placeholder:"LOCATION" help:"The backup's location: a directory, or s3://BUCKET/PREFIX."`
	As   string `env:"-" placeholder:"NAME" help:"Restore the stream under this name."`

	Backup       string `env:"-" placeholder:"NAME" group:"Which backup:" help:"The backup to use (default: the newest that has the stream, or the first that reaches --until)."`
	Until        string `env:"-" placeholder:"TIME" group:"Which backup:" help:"Omit the records that arrived after this time, such as 2026-03-01T12:00:00Z or 2h (ago)."`
	FromCluster  string `env:"-" placeholder:"ID" group:"Which backup:" help:"Choose only among the backups of this cluster, if several have used the location."`
	cli.LossFlag `group:"Which backup:"`

	s3Flags
	keyFlags
	connect.BrokerFlags
	cli.JSONFlag
}

func (StreamRestoreCmd) Help() string {
	return `Copies one stream from a backup into a running cluster, with its sequence numbers, arrival times, shards and settings.
The stream is CREATING until it is whole. After an interruption, repeat the command to continue, or delete the stream.

The command never replaces a stream, and changes no lease table. Applications continue at their checkpoints. The stream's
mappings, queues and channels wait for 'shardstream cluster resume-deliveries --stream NAME'. The restored records stay
for one retention period from the end of the restore.

Examples:
  shardstream stream restore orders --from s3://backups/shardstream
  shardstream stream restore orders --from /mnt/backups --until 2026-03-01T12:00:00Z --as orders-march
  shardstream stream restore payments --from s3://backups/shardstream --kms-keyring keyring.yaml`
}

// restoreHeap keeps the runtime from returning the memory of each few chunks to the kernel, which must then clear and map it again.
const restoreHeap = 192 << 20

func (c *StreamRestoreCmd) Run(e *cli.Env) error {
	r := &streamrestore.Restore{Stream: c.Name, As: cmp.Or(c.As, c.Name), Brokers: &c.BrokerFlags, AcceptLoss: c.AcceptLoss}
	for _, name := range []string{r.Stream, r.As} {
		if !cli.ValidName(name) {
			return cli.Usagef("%q: a stream's name is 1 to 128 letters, digits, '_', '.' or '-'", name)
		}
	}
	until, err := parseUntil(c.Until, time.Now())
	if err != nil {
		return err
	}
	r.Choice = backup.Choice{Name: c.Backup, Series: c.FromCluster, Until: until}
	location := bucketFlags{Location: c.From, s3Flags: c.s3Flags, JSONFlag: c.JSONFlag}
	if r.Bucket, err = location.open(e); err != nil {
		return cli.Usagef("--from: %w", err)
	}
	if c.keyFlags != (keyFlags{}) {
		if r.Keys, err = c.openKeys(e.Ctx); err != nil {
			return err
		}
		defer r.Keys.Close()
	}
	membudget.SetMinHeap(restoreHeap)
	var result streamrestore.Result
	var isUnfinished bool
	_, err = location.withProgress(e, "restored", func(p *backup.Progress) (err error) {
		r.Progress = p
		result, err = r.Run(e.Ctx)
		isUnfinished = errors.As(err, new(streamrestore.Unfinished))
		return err
	})
	if isUnfinished {
		return fmt.Errorf("%w. Stream %s is not readable yet: repeat this command to continue, or run 'shardstream stream delete %[2]s'", err, r.As)
	} else if err != nil {
		return err
	}
	return c.Printf(e, result, "%s", describeRestoredStream(result))
}

func describeRestoredStream(r streamrestore.Result) string {
	lines := []string{fmt.Sprintf("restored stream %s from the backup %s: %s in %s",
		r.Stream, r.Backup, text.Plural(r.Records, "record"), text.Plural(r.Shards, "shard"))}
	if !r.Until.IsZero() {
		lines = append(lines, "omits the records that arrived after "+r.Until.Format(time.RFC3339Nano))
	}
	lines = append(lines, fmt.Sprintf("The restored records expire in %s, which is the stream's retention period.", text.Plural(int(r.RetentionHours), "hour")))
	if r.MaxBytes > 0 {
		previous := values.FormatSize(r.PreviousMaxBytes)
		lines = append(lines, fmt.Sprintf("The restored records exceed the size limit of %s, which is now %s. To lower it, which deletes the oldest records, "+
			"run 'shardstream stream retention %s --max-size %[1]s'.", previous, values.FormatSize(r.MaxBytes), r.Stream))
	}
	for _, d := range r.Paused {
		line := fmt.Sprintf("%s %s is paused", d.Kind, d.Label)
		if d.Label != d.OldLabel {
			line += "; it was " + d.OldLabel
		} else if d.ID != d.OldID {
			line += "; it has a new ARN"
		}
		lines = append(lines, line)
	}
	if len(r.Paused) > 0 {
		lines = append(lines, "To start them, run 'shardstream cluster resume-deliveries --stream "+r.Stream+"'.")
	}
	if r.LockedPolicy {
		lines = append(lines, "A resource policy can't apply to the new name, and now denies all access: replace it with PutResourcePolicy.")
	}
	if r.Encrypted {
		lines = append(lines, "The gateways need the same encryption keys as this command.")
	}
	return strings.Join(lines, "\n")
}
