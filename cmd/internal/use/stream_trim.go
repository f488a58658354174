package use

import (
	"fmt"
	"time"

	"shardstream/admin/lag"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/control"
	"shardstream/internal/text"
	"shardstream/internal/values"
)

type streamTrimCmd struct {
	settingFlags
	Before string `required:"" env:"-" placeholder:"TIME" help:"Delete the records that arrived before this time, such as 6h (ago), 2026-03-01T12:00:00Z or now."`
	cli.ConfirmFlag
}

func (streamTrimCmd) Help() string {
	return `Deletes the older records of all shards permanently, also from the archive. Readers treat them as expired. The command
says how much it would delete, names the consumers that would lose unread records, and asks first. It needs the permission
DeleteStream, or access to the brokers.

Examples:
  shardstream stream trim clicks --before 6h
  shardstream stream trim clicks --before now --yes`
}

func (c *streamTrimCmd) Run(e *cli.Env) error {
	before, err := values.Time(c.Before, time.Now())
	switch {
	case err != nil:
		return cli.Usagef("--before %s: %v", c.Before, err)
	case before.After(time.Now()):
		return cli.Usagef("--before %s: want a time in the past, or now", c.Before)
	}
	cluster, s, err := c.open(e)
	if err != nil {
		return err
	}
	ms := before.UnixMilli()
	amounts, losers := previewDeletion(e, cluster, s, lag.Deletion{BeforeMs: ms})
	loss := fmt.Sprintf("This permanently deletes the records of stream %s at %s that arrived before %s", s.Name, cluster.Address(), text.Time(ms))
	if err := c.Confirm(e, loss+amounts, s.Name); err != nil {
		return err
	}
	if err := cluster.Trim(e.Ctx, s, before); err != nil {
		return err
	}
	return c.Printf(e, map[string]any{"name": s.Name, "beforeMs": ms, "consumers": losers},
		"stream %s now has no records that arrived before %s", s.Name, text.Time(ms))
}

// previewDeletion warns about each consumer that a deletion may cost records. It returns a sentence with the amounts, to append
// to the question, and the consumers' names.
func previewDeletion(e *cli.Env, cluster control.Cluster, s *control.Target, d lag.Deletion) (amounts string, names []string) {
	p := cluster.Preview(e.Ctx, s, d)
	return ". " + control.AmountsText(p, d), control.WarnOfLosses(e, cluster, p)
}
