package use

import (
	"context"
	"fmt"
	"strings"

	"shardstream/admin/health"
	"shardstream/cmd/internal/cli"
	"shardstream/internal/loss"
	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

type streamPurgeCmd struct {
	keptFlags
	Name string `arg:"" optional:"" help:"The name that the stream had."`
	All  bool   `env:"-" help:"Purge all deleted streams with this name. Without a name, purge all deleted streams."`
	cli.ConfirmFlag
	cli.LossFlag
}

func (streamPurgeCmd) Help() string {
	return `Brokers keep a deleted stream for --keep-deleted (24 hours). A purge ends that time now, and nobody can undo it. It
never affects a live stream. The command lists the streams and asks first. It purges nothing if a replacement or its undo has
deleted one of them, and that stream may have the only copy of some records.

Examples:
  shardstream stream list --deleted
  shardstream stream purge orders
  shardstream stream purge --all --yes`
}

func (c *streamPurgeCmd) Run(e *cli.Env) error {
	if c.Name == "" && c.ID == 0 && !c.All {
		return cli.Usagef("name a deleted stream, or add --all (see 'shardstream stream list --deleted')")
	}
	v, found, err := c.find(e, c.Name, c.All, false)
	if err != nil {
		return err
	}
	if err := loss.Check(purgeLosses(e.Ctx, v, found), c.AcceptLoss); err != nil {
		return err
	}
	if err := c.Confirm(e, describePurge(found), "yes"); err != nil {
		return err
	}
	for _, s := range found {
		cmd := &pb.Command{Op: &pb.Command_PurgeStream{PurgeStream: &pb.PurgeStream{StreamId: s.Id}}}
		message := fmt.Sprintf("deleted stream %s (id %d) is purged: the brokers free its disk space now, "+
			"and log when they have erased its last records", s.Deletion.Name, s.Id)
		if _, err := c.Brokers().Propose(e.Ctx, cmd, c.AcceptLoss...); err != nil {
			return err
		}
		if err := c.PrintDone(e, message); err != nil {
			return err
		}
	}
	return nil
}

// purgeLosses returns a loss for each stream that may have the only copy of records, and was deleted as a side effect. A stream
// that a user has deleted by name needs no further consent. Deletion.Replacement tells the cases apart:
//   - It is nil if a user has deleted the stream.
//   - It has a StreamId if a mirror has replaced the stream. The purge is safe once that mirror has caught up.
//   - It is empty if the stream is such a mirror, which an undo has deleted. The purge is safe if the live stream with its name,
//     the holder, has all of its records.
func purgeLosses(ctx context.Context, v *health.View, streams []*metadata.Stream) (losses []loss.Loss) {
	for _, s := range streams {
		title := fmt.Sprintf("deleted stream %s (id %d)", s.Deletion.Name, s.Id)
		add := func(name, cause string) {
			losses = append(losses, loss.Named(name, "%s %s. To read it, run 'shardstream stream undelete --id %d --as NAME'", title, cause, s.Id))
		}
		replacement, holder := s.Deletion.Replacement, v.Meta.StreamByName(s.Deletion.Name)
		switch {
		case replacement.GetAwaitedMirror() != "":
			add(metadata.LossUncopied, "may have the only copy of its records and checkpoints, because the mirror that has replaced it has not caught up")
		case replacement == nil || replacement.StreamId != 0: // no undo has deleted it
		case holder == nil:
			add(metadata.LossUncopied, "is the mirror of an undone replacement, and may have the only copy of its records")
		default:
			count, err := countOnlyIn(ctx, v, s, holder)
			cause := "is the mirror of an undone replacement, and has " + countText(count, err) + " that the current stream lacks"
			if err != nil {
				add(loss.Unchecked, cause)
			} else if count > 0 {
				add(metadata.LossUncopied, cause)
			}
		}
	}
	return losses
}

func describePurge(streams []*metadata.Stream) string {
	var action strings.Builder
	fmt.Fprintf(&action, "This permanently erases all records of %s:\n", text.Plural(len(streams), "deleted stream"))
	for _, s := range streams {
		fmt.Fprintf(&action, "  %s (id %d), deleted %s\n", s.Deletion.Name, s.Id, text.Time(s.Deletion.AtMs))
	}
	return action.String() + "You can't undelete a purged stream"
}
