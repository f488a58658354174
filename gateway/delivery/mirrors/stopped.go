package mirrors

import (
	"context"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// In a planned switch, a fence stops the source's consumers. The source reports which of them are still finishing a
// delivery, and the promotion waits until each standby has its counterpart's final position (M11).

// finishingDeliveries returns the ids of a stream's stopped mappings and channels whose positions can still move.
// The caller must read the positions afterwards.
func finishingDeliveries(ctx context.Context, cluster lag.Cluster, v *metadata.Stream) map[string]bool {
	if !metadata.ConsumersStopped(v.Stream) {
		return nil
	}
	finishing := make(map[string]bool)
	for _, ch := range v.Channels {
		finishing[ch.Id] = ch.Round != nil
	}
	if len(v.Mappings) == 0 {
		return finishing
	}
	roster, err := cluster.Assignments().Roster(ctx, metadata.LevelOf(cluster.Meta.Brokers))
	for _, m := range v.Mappings { // a gateway releases the assignment after its last checkpoint
		finishing[m.Id] = err != nil || roster.Assignments[m.Id].Owner != ""
	}
	return finishing
}

// awaitFinalPositions is like awaitStandbys for a source whose consumers are stopped. It never gives up, because the
// operator has asked for a switch without duplicates.
func awaitFinalPositions(m *mirrorcheck.Mirror, inventory *pb.MirrorInventory, sinceMs int64) (waitsFor string) {
	for _, s := range m.Standbys {
		isUnmatched := s.Counterpart == mirrorcheck.CounterpartUnknown && inventory.GetAtMs() < sinceMs
		if isUnmatched || s.Counterpart == mirrorcheck.CounterpartFound && s.FollowedMs < sinceMs {
			return "the last delivery of the source's " + s.Title() + " (if it is stuck, unfence and fence the source again, or use --force)"
		}
	}
	return ""
}
