package operate

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"shardstream/admin/health"
	"shardstream/broker/storage/datadir"
	"shardstream/broker/storage/recordlog"
	"shardstream/cmd/internal/cli"
	"shardstream/internal/text"
	"shardstream/stream"
)

// LogCmd is `shardstream log`, for data directories of stopped nodes.
type LogCmd struct {
	Verify logVerifyCmd `cmd:"" help:"Check a stopped node's records for corruption and gaps."`
	GiveUp logGiveUpCmd `cmd:"" help:"Let a node start without data that stays unreadable or missing."`
}

type logVerifyCmd struct {
	Dir string `arg:"" help:"Data directory, as given to --data-dir."`
	cli.JSONFlag
}

func (logVerifyCmd) Help() string {
	return `Reads the journal (write-ahead log) and all segments, and changes nothing. If anything is wrong, the exit status is 1. The corrupt ranges
are those that 'shardstream cluster recover' lists when the node runs.

Examples:
  shardstream log verify ./shardstream-data
  shardstream log verify --json /var/lib/shardstream | jq .damage`
}

func (c *logVerifyCmd) Run(e *cli.Env) error {
	locked, err := datadir.LockStopped(c.Dir)
	if err != nil {
		return err
	}
	defer locked.Close()
	var done, total atomic.Int64
	stop := text.Progress(e.Progress(!c.JSON), func(time.Duration) string {
		return fmt.Sprintf("%s of %s read", text.Bytes(done.Load()), text.Bytes(total.Load()))
	})
	report, err := recordlog.Verify(c.Dir, nil, func(d, t int64) {
		done.Store(d)
		total.Store(t)
	})
	stop()
	if err != nil {
		return err
	}
	if err := c.print(e, &report); err != nil {
		return err
	}
	if !report.OK() {
		return fmt.Errorf("%s is corrupt: %s, %s",
			c.Dir, text.Plural(len(report.Corruption), "lost range"), text.Plural(len(report.Problems), "other problem"))
	}
	return nil
}

// verifyReport is what --json prints.
type verifyReport struct {
	OK         bool           `json:"ok"`
	Replicas   int            `json:"replicas"`
	Segments   int            `json:"segments"`
	Batches    int64          `json:"batches"`  // batches that are only in the journal
	Bytes      int64          `json:"bytes"`    // total size of the segments
	TornTail   int64          `json:"tornTail"` // bytes of an unfinished write at the journal's end; not damage
	Corruption []corruptRange `json:"damage"`
	Problems   []string       `json:"problems"`
	Directory  string         `json:"directory"`
}

func (c *logVerifyCmd) print(e *cli.Env, r *recordlog.VerifyReport) error {
	out := verifyReport{
		OK: r.OK(), Replicas: r.Replicas, Segments: r.Segments, Batches: r.Batches, Bytes: r.Bytes,
		TornTail: r.Recovery.TornBytes, Corruption: []corruptRange{}, Problems: append([]string{}, r.Problems...), Directory: c.Dir,
	}
	for _, d := range r.Corruption {
		out.Corruption = append(out.Corruption, corruptRange{
			StreamID: uint64(d.Key.Shard.Stream), Shard: stream.ShardName(d.Key.Shard.Number), Replica: uint64(d.Key.Replica),
			Start: uint64(d.Range.Start), End: uint64(d.Range.End), Records: health.Records(uint64(d.Range.Start), uint64(d.Range.End)),
			After: text.Time(d.AfterMs), Before: text.Time(d.BeforeMs), File: d.File, Position: d.Pos, Reason: d.Reason,
		})
	}
	return c.Print(e, out, out.show)
}

func (out verifyReport) show(w io.Writer) {
	fmt.Fprintf(w, "%s: %s, %s with %s, %s in the journal alone\n", out.Directory, text.Plural(out.Replicas, "replica"),
		text.Plural(out.Segments, "segment"), text.Bytes(out.Bytes), text.Plural(out.Batches, "batch"))
	if out.TornTail > 0 {
		fmt.Fprintf(w, "the journal ends with %s of an unfinished write, which was never acknowledged, unless the disk damaged it\n",
			text.Bytes(out.TornTail))
	}
	if out.OK {
		fmt.Fprintln(w, "nothing is wrong")
	}
	if len(out.Corruption) > 0 {
		printRanges(w, "", out.Corruption)
	}
	for _, p := range out.Problems {
		fmt.Fprintln(w, p)
	}
}

type logGiveUpCmd struct {
	Dir string `arg:"" help:"Data directory, as given to --data-dir."`
	cli.ConfirmFlag
	cli.JSONFlag
}

func (logGiveUpCmd) Help() string {
	return `A node does not start if it can't read its journal, or if a directory in shards/ is missing. Check the disk and its
mounts first. If the data is permanently lost, run this command as the node's user. It marks the records as corrupt, and moves
corrupt journal files to trash/. 'shardstream log verify' shows the ranges beforehand.

The node then starts, and serves its other shards. A cluster copies the corrupt replicas again. On a single node,
their shards stay offline until you accept the loss with 'shardstream cluster recover'.

It does not help if a journal file is missing or empty, or if both copies of the manifest are lost.

Examples:
  shardstream log give-up /var/lib/shardstream`
}

func (c *logGiveUpCmd) Run(e *cli.Env) error {
	if _, err := os.Stat(filepath.Join(c.Dir, "identity.json")); err != nil {
		return fmt.Errorf("%s is not the data directory of a node: %w", c.Dir, err)
	}
	locked, err := datadir.LockStopped(c.Dir)
	if err != nil {
		return err
	}
	defer locked.Close()
	if err := datadir.CheckOwner(c.Dir); err != nil {
		return err
	}
	action := fmt.Sprintf("This permanently gives up this node's copy of all records that are unreadable or missing in %s, "+
		"even if their disk is only unmounted. 'shardstream log verify' lists them", c.Dir)
	if err := c.Confirm(e, action, "yes"); err != nil {
		return err
	}
	corruption, err := recordlog.AcceptUnreadableLoss(c.Dir, nil)
	if err != nil {
		return err
	}
	found := text.Plural(len(corruption), "damaged range")
	if len(corruption) == 0 { // only the metadata knows of replicas that are missing as a whole
		found = "no damaged range, but may lack whole replicas"
	}
	report := struct {
		CorruptRanges int `json:"damagedRanges"`
	}{len(corruption)}
	return c.Printf(e, report, "%s has %s: start the node, and see `shardstream cluster status`", c.Dir, found)
}
