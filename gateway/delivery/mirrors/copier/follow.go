package copier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/internal/parallel"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A standby consumer follows its counterpart, which is the source's consumer of the same kind and name. It never gets
// ahead of that counterpart, because it would then skip records after a promotion.

const (
	// copyPatience is how long positions wait for the copy of the records before them.
	copyPatience = 3 * time.Second
	// maxPositionAge is the age from which a position is dropped, because its counterpart may have been rewound since.
	maxPositionAge = 30 * time.Second
	locatesAtOnce  = 8
)

// numberInShard is a position as the source reports it.
type numberInShard struct {
	shard  uint32
	number string
}

// standby is a standby consumer with its counterparts. Only mappings can have several.
type standby struct {
	metadata.Delivery
	counterparts []source.Delivery
	hasFollowed  bool // Starts came from a counterpart
}

// follow moves the standby consumers to the positions of an inventory whose fetch began at beganMs. It notes the results
// in next, once the metadata has the positions.
func (c *comparer) follow(ctx context.Context, inventory source.Inventory, beganMs int64, next *pb.MirrorInventory) error {
	fetchedMs := c.cfg.NowMs()
	standbys, err := c.matchStandbys(inventory, next)
	if len(standbys) == 0 {
		return err
	}
	copiedMs := c.awaitCopy(ctx, fetchedMs)
	if age := inventory.RecoveryAgeMs; age != nil && copiedMs <= fetchedMs-*age {
		// The source may have given the numbers of copied records to other records.
		return redact.Public(errors.New("the source was recovered or restored, and the copy has not caught up since"))
	}
	view := c.cfg.Metadata.Load()
	v := view.Stream(c.id)
	if v == nil {
		return nil
	}
	located, locateErr := c.locate(ctx, v, standbys)
	var moved []*pb.StandbyPosition
	var complete []string
	for _, s := range standbys {
		offsets, unknown := s.offsets(v, located)
		isFirst := (!s.Followed || s.Carried != nil) && len(unknown) == 0 // the counterpart may be at offset 0
		if isFirst || !maps.Equal(offsets, s.Starts) {
			moved = append(moved, &pb.StandbyPosition{Id: s.ID, Offsets: offsets})
		}
		if slices.ContainsFunc(s.counterparts, func(d source.Delivery) bool { return d.Finishing }) {
			continue // the position keeps its old time, so a planned promotion waits (M11)
		}
		if len(unknown) == 0 {
			complete = append(complete, s.ID)
			continue
		}
		unknownErr := fmt.Errorf("the source does not report the position of a %s in %s", s.Kind, stream.ShardName(unknown[0]))
		err = cmp.Or(err, locateErr, redact.Public(unknownErr))
	}
	if err := c.moveStandbys(ctx, moved, beganMs); err != nil {
		return err
	}
	next.Work = c.compareWork(ctx, v, standbys, located)
	for _, id := range complete {
		// A standby stops at the end of the copy, so its position is no newer than the copy.
		next.FollowedMs[id] = min(beganMs, copiedMs)
	}
	return err
}

// matchStandbys returns the standby consumers that have a counterpart. It gives next a new map of times, which has an
// entry for each standby that has or had a counterpart.
func (c *comparer) matchStandbys(inventory source.Inventory, next *pb.MirrorInventory) (matched []standby, err error) {
	view := c.cfg.Metadata.Load()
	v := view.Stream(c.id)
	if v == nil {
		return nil, nil
	}
	previous := next.FollowedMs
	next.FollowedMs, next.WithoutCounterpart = make(map[string]int64), nil
	for _, d := range view.Deliveries(v) {
		if !d.Standby {
			continue
		}
		counterparts := slices.DeleteFunc(slices.Clone(inventory.Deliveries), func(other source.Delivery) bool {
			return other.Kind != d.Kind || other.Name != d.Name
		})
		switch {
		case len(counterparts) > 0:
			hasFollowed := (d.Followed && d.Carried == nil) || previous[d.ID] != 0
			matched = append(matched, standby{d, counterparts, hasFollowed})
		case slices.Contains(inventory.Hidden, d.Kind):
			err = redact.Public(fmt.Errorf("the role's key may not see the source's %ss", d.Kind))
		default:
			next.WithoutCounterpart = append(next.WithoutCounterpart, d.ID)
		}
		if len(counterparts) > 0 || previous[d.ID] != 0 {
			next.FollowedMs[d.ID] = previous[d.ID]
		}
	}
	return matched, err
}

// awaitCopy waits briefly until the mirror has all that the source had at a time. It returns the latest time for which that holds.
func (c *comparer) awaitCopy(ctx context.Context, ms int64) (copiedMs int64) {
	ctx, cancel := context.WithTimeout(ctx, copyPatience)
	defer cancel()
	wait.Wake(c.refreshNow)
	_ = c.await(ctx, func() bool {
		c.sumLocked()
		copiedMs = max(c.status.CompleteMs, c.stored.CreatedMs)
		return copiedMs > ms
	})
	return copiedMs
}

// locate converts the positions of the counterparts to offsets. It omits those that it can't convert, and returns one of the errors.
func (c *comparer) locate(ctx context.Context, v *metadata.Stream, standbys []standby) (map[numberInShard]uint64, error) {
	located, closed := make(map[numberInShard]uint64), make(map[numberInShard]uint64)
	var asked []numberInShard
	for _, p := range positionsIn(v, standbys) {
		if offset, ok := c.closedOffsets[p]; ok || metadata.IsClosedEmpty(v.Shard(p.shard)) {
			located[p] = offset
		} else {
			asked = append(asked, p)
		}
	}
	offsets, errs := make([]uint64, len(asked)), make([]error, len(asked))
	parallel.Each(asked, locatesAtOnce, func(i int, p numberInShard) {
		offsets[i], errs[i] = c.cfg.Inventory.OffsetAfter(ctx, c.shardID(p.shard), p.number)
	})
	for i, p := range asked {
		if errs[i] == nil {
			located[p] = offsets[i]
		}
	}
	for p, offset := range located { // a search in an old shard can read the archive
		if v.Shard(p.shard).State == pb.ShardState_SHARD_STATE_CLOSED {
			closed[p] = offset
		}
	}
	c.closedOffsets = closed
	if latest := c.cfg.Metadata.Load().Stream(c.id); latest != nil { // a trim may have come before a search
		locateTrimmed(latest, located)
	}
	if err := cmp.Or(errs...); err != nil {
		return located, redact.InCluster("cannot find a consumer's position", err)
	}
	return located, nil
}

// locateTrimmed corrects the offsets of positions among trimmed records, for which a search ends at the shard's start.
func locateTrimmed(v *metadata.Stream, located map[numberInShard]uint64) {
	for p := range located {
		sh := v.Shard(p.shard)
		n, _ := stream.ParseSequence(p.number) // the search has checked it
		if trimmed := metadata.TrimmedAfter(sh, n.SequenceNumber); trimmed > 0 {
			located[p] = metadata.TrimmedOffset(sh) - trimmed
		}
	}
}

// positionsIn returns the distinct known positions of the counterparts in the shards that a mirror lists.
func positionsIn(v *metadata.Stream, standbys []standby) []numberInShard {
	distinct := make(map[numberInShard]bool)
	for _, s := range standbys {
		for _, counterpart := range s.counterparts {
			for _, p := range counterpart.Positions {
				if sh := v.Shard(p.Shard); sh != nil && metadata.IsListed(sh) && p.After != "" {
					distinct[numberInShard{p.Shard, p.After}] = true
				}
			}
		}
	}
	return slices.Collect(maps.Keys(distinct))
}

// offsets returns the offsets above 0 at which the standby should begin, and the shards in which its counterpart's
// position is unknown. Those shards keep their offsets. No shard begins before its parents are finished, except in
// a queue, which keeps no order.
func (s standby) offsets(v *metadata.Stream, located map[numberInShard]uint64) (offsets map[uint32]uint64, unknown []uint32) {
	offsets = make(map[uint32]uint64)
	unfinished := make(map[uint32]bool)
	for _, sh := range v.Shards { // a child has a higher number than its parents
		if !metadata.IsListed(sh) {
			continue
		}
		offset, known := s.lowestOffset(sh, located)
		if !known {
			offset, unknown = min(offset, s.Starts[sh.Number]), append(unknown, sh.Number)
		}
		waits := !metadata.IsPulled(s.Kind) && slices.ContainsFunc(sh.Parents, func(parent uint32) bool { return unfinished[parent] })
		unfinished[sh.Number] = waits || !metadata.EndsAt(sh, offset)
		if offset > 0 && !waits {
			offsets[sh.Number] = offset
		}
	}
	return offsets, unknown
}

// lowestOffset returns the lowest known offset of the counterparts in a shard, and reports whether all are known.
func (s standby) lowestOffset(sh *pb.Shard, located map[numberInShard]uint64) (lowest uint64, allKnown bool) {
	lowest, allKnown = stream.MaxCounter, true
	for _, counterpart := range s.counterparts {
		if offset, known := s.offsetOf(counterpart, sh, located); known {
			lowest = min(lowest, offset)
		} else {
			allKnown = false
		}
	}
	return lowest, allKnown
}

// offsetOf returns the local offset for one counterpart's position in a shard. A position among deleted records is only a lower
// bound, so it does not move back a standby that has followed before.
func (s standby) offsetOf(counterpart source.Delivery, sh *pb.Shard, located map[numberInShard]uint64) (offset uint64, known bool) {
	positions := counterpart.Positions
	i, isListed := slices.BinarySearchFunc(positions, sh.Number, func(p source.ShardPosition, n uint32) int { return cmp.Compare(p.Shard, n) })
	switch {
	case isListed:
		offset, known = located[numberInShard{sh.Number, positions[i].After}]
		if s.hasFollowed && isAmongDeleted(positions[i].After) {
			offset = max(offset, s.Starts[sh.Number])
		}
		return offset, known
	case i == len(positions): // the shard is newer than the inventory
		return 0, i > 0
	}
	// The shard has expired at the source, so the counterpart has left it.
	return sh.FinalOffset, sh.State == pb.ShardState_SHARD_STATE_CLOSED
}

// isAmongDeleted reports whether a position is a shard's StartingSequenceNumber. A source reports that for a position whose
// sequence number it no longer knows. For a consumer at offset 0, it reports a number between records.
func isAmongDeleted(after string) bool {
	n, err := stream.ParseSequence(after)
	return err == nil && n.Counter == 0 && !n.Behind
}

// moveStandbys proposes new positions, unless they are old, or another gateway has taken the mirror. That gateway may
// have followed a rewind already.
func (c *comparer) moveStandbys(ctx context.Context, moved []*pb.StandbyPosition, beganMs int64) error {
	if len(moved) == 0 {
		return nil
	}
	if err := c.save(ctx); err != nil { // only the holder of the assignment can save
		return redact.InCluster("cannot confirm the assignment", err)
	}
	if c.cfg.NowMs()-beganMs > maxPositionAge.Milliseconds() {
		return redact.Public(fmt.Errorf("reading the positions takes more than %v", maxPositionAge))
	}
	command := &pb.Command{Op: &pb.Command_FollowSource{FollowSource: &pb.FollowSource{StreamId: c.id, Standbys: moved}}}
	if err := c.propose(ctx, command); err != nil {
		return redact.InCluster("cannot move the standby consumers", err)
	}
	return nil
}
