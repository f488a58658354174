package operate

import (
	"fmt"
	"os"
	"path/filepath"

	"shardstream/broker/datadir"
	"shardstream/broker/recordlog"
	"shardstream/cmd/internal/cli"
	"shardstream/internal/text"
)

type logGiveUpCmd struct {
	Dir string `arg:"" help:"Data directory, as given to --data-dir."`
	cli.JSONFlag
}

func (logGiveUpCmd) Help() string {
	return `A node does not start if it can't read its journal, or if a folder of shards/ is missing. Check the disk and its
mounts first. If the data is lost for good, run this command as the node's user. It marks the records as damaged, and moves
damaged journal files to trash/. 'shardstream log verify' shows the ranges beforehand.

The node then starts, and serves its other shards. A cluster copies the damaged replicas again. On a single node,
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
	damage, err := recordlog.GiveUpUnreadable(c.Dir, nil)
	if err != nil {
		return err
	}
	found := text.Plural(len(damage), "damaged range")
	if len(damage) == 0 { // only the metadata knows of replicas that are missing as a whole
		found = "no damaged range, but may lack whole replicas"
	}
	report := struct {
		DamagedRanges int `json:"damagedRanges"`
	}{len(damage)}
	return c.Printf(e, report, "%s has %s: start the node, and see `shardstream cluster status`", c.Dir, found)
}
