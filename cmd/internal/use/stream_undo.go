package use

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"shardstream/admin/health"
	"shardstream/admin/mirrorcheck"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/cmd/internal/cli"
	"shardstream/internal/loss"
	"shardstream/internal/text"
	"shardstream/metadata"
)

// This file has the checks of `stream undelete --undo-replace`.

// countTimeout limits the comparison of a replaced stream with its mirror.
const countTimeout = time.Minute

// confirmUndo returns an error if the return of a replaced stream would hide records or lift restrictions, and the user does not
// accept that.
//
// old is the deleted stream, and holder is the live stream that has its name. An undo deletes the holder, so the records that
// only the holder has become hidden. The brokers allow that only with --undo-replace, only for the stream that has replaced old,
// and only while that stream accepts no puts: it is still a mirror, or it is fenced. If the name is free, nothing is deleted.
func (c *streamUndeleteCmd) confirmUndo(e *cli.Env, v *health.View, old *metadata.Stream) error {
	holder, replacementID := v.Meta.StreamByName(old.Deletion.Name), old.Deletion.GetReplacement().GetStreamId()
	switch {
	case holder == nil:
		return nil
	// An empty Replacement marks the mirror that an earlier undo has deleted.
	case replacementID == 0:
		return fmt.Errorf("the replacement of stream %s is already undone, and the deleted stream is its mirror. To read the mirror's records, %s",
			holder.Name, recoveryAdvice(old, holder.Name))
	case !c.UndoReplace, holder.Id != replacementID, holder.Mirror == nil && holder.FencedMs == 0:
		return nil // the brokers refuse the command
	}
	warnOfRestarts(e, old, v.Meta.Deliveries(holder))
	hidden := undoLosses(e.Ctx, v, old, holder)
	if err := loss.Check(append(policyLosses(old, holder), hidden...), c.AcceptLoss); err != nil || len(hidden) == 0 {
		return err
	}
	fmt.Fprintln(e.Stderr, "note: to read the hidden records after the undo, until they expire,", recoveryAdvice(holder, holder.Name))
	return c.Confirm(e, "This deletes the current stream "+holder.Name+", and brings back the old one", "yes")
}

// policyLosses returns a loss if the old stream's policy lacks restrictions that its replacement has.
func policyLosses(old, replacement *metadata.Stream) []loss.Loss {
	if !definition.MayWidenAccess(replacement.Policy, old.Policy) {
		return nil
	}
	return []loss.Loss{loss.Named(metadata.LossPolicies, "stream %s: the undo brings back an older resource policy, which may allow access that "+
		"has since been revoked. Save the current policy with GetResourcePolicy, and put it back after the undo", replacement.Name)}
}

// warnOfRestarts names the consumers that have no position in the old stream. They lose nothing.
func warnOfRestarts(e *cli.Env, old *metadata.Stream, consumers []metadata.Delivery) {
	positions := metadata.UndoPositions(old.Stream, consumers)
	for _, c := range consumers {
		if positions[c.ID] == nil {
			fmt.Fprintf(e.Stderr, "warning: %s %q has no position in the old stream, so it starts at the oldest record after the undo\n", c.Kind, c.Name)
		}
	}
}

// countOnlyIn returns how many records of s the other stream lacks.
func countOnlyIn(ctx context.Context, v *health.View, s, other *metadata.Stream) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	cluster, disconnect := v.Connect()
	defer disconnect()
	return mirrorcheck.CountOnlyIn(ctx, cluster, s, other)
}

func countText(count uint64, err error) string {
	if err != nil {
		return fmt.Sprintf("an unknown number of records (%v)", err)
	}
	return text.Plural(count, "record")
}

// undoLosses says which records an undo hides, and how to keep them. It returns nothing if the old stream has them all.
func undoLosses(ctx context.Context, v *health.View, old, mirror *metadata.Stream) []loss.Loss {
	hidden, err := countOnlyIn(ctx, v, mirror, old)
	// The user accepts the loss by its name, which is normally the number of records. A number that still changes could never be
	// confirmed, so a mirror that still copies gets a fixed name.
	name := strconv.FormatUint(hidden, 10)
	switch {
	case err != nil:
		name = loss.Unchecked
	case hidden == 0:
		return nil
	case mirror.Mirror != nil:
		name = "hidden"
	}
	returned := countText(countOnlyIn(ctx, v, old, mirror))

	state, alternative := "has caught up", "shardstream mirror promote "+mirror.Name+" --force"
	switch {
	case mirror.Mirror == nil:
		state, alternative = "was promoted", "shardstream stream unfence "+mirror.Name
	case metadata.AwaitedMirror(old.Stream) != "":
		state = "is not known to be complete"
	}
	return []loss.Loss{loss.Named(name, "stream %s: the undo hides %s that the old stream lacks, and brings back %s that the mirror lacks. "+
		"The mirror %s, and may have the only copy of its records. To keep it instead, run '%s'",
		mirror.Name, countText(hidden, err), returned, state, alternative)}
}

// recoveryAdvice says how to bring back the mirror that an undo deletes. It shortens the name, so that the suffix fits within
// the limit of 128 characters.
func recoveryAdvice(mirror *metadata.Stream, name string) string {
	return fmt.Sprintf("run 'shardstream stream undelete --id %d --as %.120s-mirror', export them, and remove that copy", mirror.Id, name)
}
