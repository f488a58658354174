package mirrors

import (
	"context"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// In a planned switch, a fence stops the source's consumers. The source reports which of them are still finishing a
// delivery, and the promotion waits until each standby has its counterpart's final position. So each standby mapping and
// channel starts exactly where its counterpart has stopped (M11).

// finishingDeliveries returns the ids of the stopped deliveries whose positions can still move.
// The caller must read the positions afterwards, because a position that was read earlier may not be the final one.
func finishingDeliveries(ctx context.Context, cluster lag.Cluster, deliveries []metadata.Delivery) map[string]bool {
	finishing := make(map[string]bool)
	var assigned []string
	for _, d := range deliveries {
		if !d.Stopped {
			continue
		}
		finishing[d.ID] = d.Unfinished
		if kind, _ := metadata.KindOf(d.Kind); kind.Assigned {
			assigned = append(assigned, d.ID)
		}
	}
	if len(assigned) == 0 {
		return finishing
	}
	roster, err := cluster.Assignments().Roster(ctx, metadata.LevelOf(cluster.Meta.Brokers))
	// Without the roster, a gateway may still be delivering. Reporting that only delays the promotion, whereas a position that is
	// wrongly taken as final would make the standby repeat records.
	for _, id := range assigned { // a gateway releases the assignment after its last checkpoint
		finishing[id] = finishing[id] || err != nil || roster.Assignments[id].Owner != ""
	}
	return finishing
}

// awaitFinalPositions is like awaitStandbys for a source whose consumers are stopped. It never gives up, because the
// operator has asked for a switch without duplicates. Positions and the inventory count only if they are from sinceMs or later
// (positionsMs in awaitQuiet). The copier holds FollowedMs back while a counterpart is finishing, so such a position is final.
//
// An unknown counterpart blocks only until there is a current inventory. If that still leaves it unknown, the source does not
// show that kind of consumer, and waiting would bring no position. Carried positions are left to awaitStandbys, which the
// caller runs too.
func awaitFinalPositions(m *mirrorcheck.Mirror, inventory *pb.MirrorInventory, sinceMs int64) (waitsFor string) {
	for _, s := range m.Standbys {
		isUnmatched := s.Counterpart == mirrorcheck.CounterpartUnknown && inventory.GetAtMs() < sinceMs
		isBehind := s.Counterpart == mirrorcheck.CounterpartFound && s.FollowedMs < sinceMs
		if isUnmatched || isBehind {
			return "the last delivery of the source's " + s.Title() + " (if it is stuck, unfence and fence the source again, or use --force)"
		}
	}
	return ""
}
