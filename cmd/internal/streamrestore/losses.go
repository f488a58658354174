package streamrestore

import (
	"context"
	"slices"
	"strings"

	"shardstream/admin/health"
	"shardstream/internal/loss"
	"shardstream/metadata"
	"shardstream/stream"
)

// losses returns the reasons why the restored stream would lack records, or its consumers would skip some.
func (r *Restore) losses(ctx context.Context, v *health.View) (losses []loss.Loss) {
	if i := slices.IndexFunc(r.shards, r.isIncomplete); i >= 0 {
		losses = append(losses, loss.Named("incomplete", "the backup %s lacks records of %s, because %s. 'shardstream restore --list --long' "+
			"shows the complete backups", r.chosen.Name(), stream.ShardName(r.shards[i].meta.Number), r.shards[i].stored.Omission))
	}
	_, view := r.chosen.Metadata()
	s := r.chosen.stream.Stream
	trimmedMs := metadata.TrimmedBefore(s)
	if !r.until().IsZero() && trimmedMs > 0 && trimmedMs >= metadata.ExpiredBefore(view.Cluster, s, view.Cluster.GetNowMs()) {
		losses = append(losses, loss.Named("trimmed", "--until does not undo a trim or a size limit of stream %s. "+
			"To get the deleted records, name an earlier backup with --backup", r.Stream))
	}
	if !r.Choice.Until.IsZero() && r.Progress.Total.Load() == 0 {
		losses = append(losses, loss.Named("empty", "the backup %s has no record of stream %s from before --until", r.chosen.Name(), r.Stream))
	}
	if r.As == r.Stream {
		losses = append(losses, r.checkpointLosses(ctx, v)...)
	}
	return losses
}

func (r *Restore) isIncomplete(s *shard) bool {
	wasCut := s.records() < newShard(s.meta, s.stored).records() // the omitted records arrived even later
	return s.stored.Omission != "" && !wasCut
}

// checkpointLosses names the applications that would never read the restored open shards again.
func (r *Restore) checkpointLosses(ctx context.Context, v *health.View) []loss.Loss {
	cluster, disconnect := v.Connect()
	defer disconnect()
	names, err := cluster.ApplicationsBeyond(ctx, r.Stream, r.chosen.stream)
	switch {
	case err != nil:
		return []loss.Loss{loss.Named(loss.Unchecked, "can't check whether applications can continue at their checkpoints: %v", err)}
	case len(names) == 0:
		return nil
	}
	return []loss.Loss{loss.Named("checkpoints", "after a later reshard or the deletion of stream %s, these applications have finished shards that "+
		"are open in the backup %s, so they would skip all new records: %s. Stop them, delete their lease tables, and start them at "+
		"TRIM_HORIZON after the restore", r.Stream, r.chosen.Name(), strings.Join(names, ", "))}
}
