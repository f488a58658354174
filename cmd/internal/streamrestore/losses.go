package streamrestore

import (
	"context"
	"slices"
	"strings"

	"shardstream/admin/health"
	"shardstream/admin/mirrorcheck"
	"shardstream/internal/loss"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A loss is a side effect of the restore that the user must accept by its name (package loss).

// losses returns the reasons why the restored stream would lack records or protection, or its consumers would skip records.
func (r *Restore) losses(ctx context.Context, v *health.View) (losses []loss.Loss) {
	if i := slices.IndexFunc(r.shards, r.isIncomplete); i >= 0 {
		losses = append(losses, loss.Named("incomplete", "the backup %s lacks records of %s, because %s. 'shardstream restore --list --long' "+
			"shows the complete backups", r.chosen.Name(), stream.ShardName(r.shards[i].meta.Number), r.shards[i].stored.Omission))
	}
	if !r.until().IsZero() && r.chosen.WasTrimmed(r.chosen.stream) {
		losses = append(losses, loss.Named("trimmed", "--until does not undo a trim or a size limit of stream %s. "+
			"To get the deleted records, name an earlier backup with --backup", r.Stream))
	}
	if !r.Choice.Until.IsZero() && r.Progress.Total.Load() == 0 {
		losses = append(losses, loss.Named("empty", "the backup %s has no record of stream %s from before --until", r.chosen.Name(), r.Stream))
	}
	if metadata.WhyWithheld(r.chosen.stream.Stream) != "" {
		losses = append(losses, loss.Named(metadata.LossPolicies, "stream %s is a mirror that withholds its records, because it may lack its source's "+
			"resource policies. The restored stream would serve them", r.Stream))
	}
	// Producers and applications find a stream by its name, so a stream with another name does not affect them.
	if r.As == r.Stream {
		losses = append(losses, r.siteLosses(v.Meta.Cluster)...)
		losses = append(losses, r.checkpointLosses(ctx, v)...)
	}
	return losses
}

// siteLosses returns a loss if the stream in the backup rejected puts because another site accepts them: it was a mirror, or it
// was fenced. The restored stream would accept puts, so the two sites could diverge. A fenced stream counts only if it returns
// to the cluster that it came from, or to a successor. In an unrelated cluster, the restore may be the move that the fence has
// prepared.
func (r *Restore) siteLosses(here *pb.ClusterInfo) []loss.Loss {
	_, view := r.chosen.Metadata()
	var was string
	switch s := r.chosen.stream; {
	case s.Mirror != nil:
		was = "a mirror"
	case s.FencedMs != 0 && metadata.OriginID(view.Cluster) == metadata.OriginID(here):
		was = "fenced"
	default:
		return nil
	}
	return []loss.Loss{loss.Named(mirrorcheck.LossUnfenced, "stream %s is %s in the backup %s, but the restored stream would accept puts, "+
		"as another site may. To only read the records, choose another name with --as", r.Stream, was, r.chosen.Name())}
}

// isIncomplete reports whether the backup lacks records of a shard that the restore would have copied. If --until has cut the
// shard short, the missing records arrived even later, and are not wanted.
func (r *Restore) isIncomplete(s *shard) bool {
	wasCut := s.records() < newShard(s.meta, s.stored).records()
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
