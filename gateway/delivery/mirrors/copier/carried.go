package copier

import (
	"context"
	"maps"

	"shardstream/gateway/delivery/outcall/source"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// In a failback, a mirror replaces a local stream, whose consumers become standbys. A standby usually follows its counterpart,
// the source's consumer of the same name. One without a counterpart follows its carried position instead: the position that
// it had in the replaced stream. That ends when the copy has reached the position, which then counts as located.

// followCarried moves the standby consumers that follow has not matched to their carried positions. The inventory is
// empty if the source has not sent one.
func (c *comparer) followCarried(ctx context.Context, inventory source.Inventory, next *pb.MirrorInventory) error {
	if _, standbys := c.carriedStandbys(next); len(standbys) == 0 {
		return nil
	}
	beganMs := c.cfg.NowMs()
	hasCaughtUp := c.awaitCopy(ctx, c.stored.CreatedMs) > c.stored.CreatedMs
	v, standbys := c.carriedStandbys(next) // the copy may have added shards
	located, err := c.locate(ctx, v, standbys)
	if err != nil {
		return err
	}
	// A recovery since the replacement may have given the carried sequence numbers to other records.
	wasRecovered := inventory.RecoveryAgeMs != nil && *inventory.RecoveryAgeMs <= beganMs-c.stored.CreatedMs
	var moved []*pb.StandbyPosition
	for _, s := range standbys {
		offsets, unknown := s.offsets(v, located)
		state := &pb.CarriedPosition{Located: hasCaughtUp, Partial: s.Carried.Partial || len(unknown) > 0 || s.aheadOfParents(v, located) > 0}
		if wasRecovered {
			offsets, state = s.Starts, &pb.CarriedPosition{Located: true, Partial: true}
		}
		if state.Located || !maps.Equal(offsets, s.Starts) {
			moved = append(moved, &pb.StandbyPosition{Id: s.ID, Offsets: offsets, Carried: state})
		}
	}
	return c.moveStandbys(ctx, moved, beganMs)
}

// carriedStandbys returns the mirror, and the standbys that have yet to reach their carried positions.
func (c *comparer) carriedStandbys(next *pb.MirrorInventory) (v *metadata.Stream, standbys []standby) {
	view := c.cfg.Metadata.Load()
	v = view.Stream(c.id)
	if v == nil {
		return nil, nil
	}
	for _, d := range view.Deliveries(v) {
		if _, hasCounterpart := next.FollowedMs[d.ID]; !hasCounterpart && d.Carried != nil && !d.Carried.Located {
			standbys = append(standbys, standby{Delivery: d, counterparts: []source.Delivery{asCounterpart(v, d.Carried)}})
		}
	}
	return v, standbys
}

// asCounterpart returns a carried position with an entry for each shard, because a missing shard would count as finished.
func asCounterpart(v *metadata.Stream, carried *pb.CarriedPosition) (d source.Delivery) {
	for _, sh := range v.Shards {
		after, hasBegun := carried.After[sh.Number]
		if !hasBegun {
			after = stream.ContinuationSequence(sh.Number, metadata.CreatedSecond(sh), 0, 0).String()
		}
		d.Positions = append(d.Positions, source.ShardPosition{Shard: sh.Number, After: after})
	}
	return d
}
