package use

import (
	"context"
	"fmt"
	"time"

	"shardstream/admin/health"
	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/internal/text"
	"shardstream/metadata"
)

// This file has the preview of `stream undelete --undo-replace`.

const undoPreviewTimeout = time.Minute

// confirmUndo returns an error if the return of a replaced stream would hide records, and the user does not accept that.
func (c *streamUndeleteCmd) confirmUndo(e *cli.Env, id uint64) error {
	v, err := c.Brokers().FetchView(e.Ctx)
	if err != nil {
		return err
	}
	old := v.Meta.Stream(id)
	if old == nil || !metadata.IsSoftDeleted(old.Stream) {
		return nil // the brokers say what has happened to it
	}
	holder, replacementID := v.Meta.StreamByName(old.Deletion.Name), old.Deletion.GetReplacement().GetStreamId()
	switch {
	case holder == nil:
		return nil
	case replacementID == 0:
		return fmt.Errorf("the replacement of stream %s is already undone, and the deleted stream is its mirror. To read the mirror's records, %s",
			holder.Name, recoveryAdvice(v.Meta, old, holder.Name))
	case !c.UndoReplace, holder.Id != replacementID, holder.Mirror == nil && holder.FencedMs == 0:
		return nil // the brokers refuse the command
	}
	warnOfRestarts(e, old, v.Meta.Deliveries(holder))
	return c.confirm(e, undoWarnings(e.Ctx, v, old, holder), "This deletes the current stream "+holder.Name+", and brings back the old one")
}

// warnOfRestarts names the consumers that have no position in the old stream. They lose nothing, so --strict ignores them.
func warnOfRestarts(e *cli.Env, old *metadata.Stream, consumers []metadata.Delivery) {
	positions := metadata.UndoPositions(old.Stream, consumers)
	for _, c := range consumers {
		if positions[c.ID] == nil {
			fmt.Fprintf(e.Stderr, "warning: %s %q has no position in the old stream, so it starts at the oldest record after the undo\n", c.Kind, c.Name)
		}
	}
}

// undoWarnings says which records an undo hides, and how to keep them. It returns nothing if the old stream has them all.
func undoWarnings(ctx context.Context, v *health.View, old, mirror *metadata.Stream) []string {
	ctx, cancel := context.WithTimeout(ctx, undoPreviewTimeout)
	defer cancel()
	data, disconnect := v.DataClients()
	defer disconnect()
	describeOnlyIn := func(s, other *metadata.Stream) (amount string, isNone bool) {
		count, err := mirrorcheck.CountOnlyIn(ctx, lag.Cluster{Meta: v.Meta, Data: data}, s, other)
		if err != nil {
			return fmt.Sprintf("an unknown number of records (%v)", err), false
		}
		return text.Plural(count, "record"), count == 0
	}
	hidden, isNone := describeOnlyIn(mirror, old)
	if isNone {
		return nil
	}
	returned, _ := describeOnlyIn(old, mirror)

	state, alternative := "has caught up", "shardstream mirror promote "+mirror.Name+" --force"
	switch {
	case mirror.Mirror == nil:
		state, alternative = "was promoted", "shardstream stream unfence "+mirror.Name
	case metadata.AwaitedMirror(old.Stream) != "":
		state = "is not known to be complete"
	}
	return []string{
		fmt.Sprintf("stream %s: the undo hides %s that the old stream lacks, and brings back %s that the mirror lacks. "+
			"The mirror %s, and may have the only copy of its records. To keep it instead, run '%s'", mirror.Name, hidden, returned, state, alternative),
		"to read the hidden records after an undo, until they expire, " + recoveryAdvice(v.Meta, mirror, mirror.Name),
	}
}

// recoveryAdvice says how to bring back the mirror that an undo deletes.
func recoveryAdvice(m *metadata.View, mirror *metadata.Stream, name string) string {
	advice := fmt.Sprintf("run 'shardstream stream undelete --id %d --as %.120s-mirror', export them, and remove that copy", mirror.Id, name)
	needsItsName := len(mirror.DataKeys) > 0 || mirror.Policy != ""
	if needsItsName && metadata.BrokerBelowLevel(m.Brokers, metadata.FeatureRenameReplaced) != nil {
		return "finish the cluster's upgrade to release 1.4.0 or later, and then " + advice
	}
	return advice
}
