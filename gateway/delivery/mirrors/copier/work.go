package copier

import (
	"context"
	"slices"
	"time"

	"shardstream/gateway/delivery/outcall/source"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A standby with its counterpart's current position can still have other work left than that counterpart. The counterpart may
// have finished records out of order, be ahead in a child of an unfinished shard, still need records from before the mirror's
// start time, or be paused. This file finds those differences, which the failover drill reports.

// startCheckTimeout limits the calls to the source that one comparison, or one scan of a table, makes for a startCheck.
const startCheckTimeout = 3 * time.Second

// compareWork returns, by id, how the remaining work of standby consumers differs from that of their counterparts.
func (c *comparer) compareWork(ctx context.Context, v *metadata.Stream, standbys []standby, located map[numberInShard]uint64) map[string]*pb.StandbyWork {
	ctx, cancel := context.WithTimeout(ctx, startCheckTimeout)
	defer cancel()
	work := make(map[string]*pb.StandbyWork)
	for _, s := range standbys {
		work[s.ID] = &pb.StandbyWork{
			OutOfOrder:        s.outOfOrder(),
			AheadOfParents:    s.aheadOfParents(v, located),
			BeforeStart:       c.omitsRecords(v) && c.start.anyBefore(ctx, c.mirror, s.sourcePositions()),
			CounterpartPaused: !slices.ContainsFunc(s.counterparts, func(d source.Delivery) bool { return !d.Paused }),
		}
	}
	return work
}

// outOfOrder returns the sum over the counterparts, or nil if one of them does not report it.
func (s standby) outOfOrder() *pb.OutOfOrder {
	sum := &pb.OutOfOrder{}
	for _, counterpart := range s.counterparts {
		o := counterpart.OutOfOrder
		if o == nil {
			return nil
		}
		sum.Records += o.Records
		sum.AgeMs = max(sum.AgeMs, o.AgeMs)
		sum.Failed = sum.Failed || o.Failed
	}
	return sum
}

// aheadOfParents counts the records between the standby's offsets and those of its counterpart.
func (s standby) aheadOfParents(v *metadata.Stream, located map[numberInShard]uint64) (records uint64) {
	offsets, _ := s.offsets(v, located)
	for _, sh := range v.Shards {
		if offset, known := s.lowestOffset(sh, located); known && metadata.IsListed(sh) {
			records += metadata.RecordsIn(sh, offsets[sh.Number], offset)
		}
	}
	return records
}

// sourcePositions returns the known positions of the counterparts, also in shards that the mirror does not have.
func (s standby) sourcePositions() (positions []stream.SequenceNumber) {
	for _, counterpart := range s.counterparts {
		for _, p := range counterpart.Positions {
			if n, err := stream.ParseSequence(p.After); err == nil {
				positions = append(positions, n.SequenceNumber)
			}
		}
	}
	return positions
}

// findNonStandbys returns the ids of a mirror's consumers that the source has too, but that do not follow it.
func findNonStandbys(local []metadata.Delivery, inventory source.Inventory) (ids []string) {
	for _, d := range local {
		isSame := func(other source.Delivery) bool { return other.Kind == d.Kind && other.Name == d.Name }
		if !d.Standby && slices.ContainsFunc(inventory.Deliveries, isSame) {
			ids = append(ids, d.ID)
		}
	}
	return ids
}

// omitsRecords reports whether the source can still have records from before the mirror's start time, and can be asked for them.
func (m *mirror) omitsRecords(v *metadata.Stream) bool {
	retention := time.Duration(v.RetentionHours) * time.Hour // at least that of the source
	return m.cfg.Inventory != nil && m.stored.FromMs > m.cfg.NowMs()-retention.Milliseconds()
}

// startCheck finds consumers at the source that have not reached the mirror's start time. One goroutine owns it.
type startCheck struct {
	reached map[uint32]stream.SequenceNumber // by shard: the earliest position after which the source had no omitted record
}

// anyBefore reports whether a record that the mirror omits may follow one of the positions. Counter 0 is a shard's start.
func (c *startCheck) anyBefore(ctx context.Context, m *mirror, positions []stream.SequenceNumber) bool {
	if c.reached == nil {
		c.reached = make(map[uint32]stream.SequenceNumber)
	}
	fromMs := m.stored.FromMs
	for _, p := range positions {
		reached, isKnown := c.reached[p.Shard]
		hasReachedStart := isKnown && p.Compare(reached) >= 0
		arrivedAfterStart := !p.Behind && p.Arrival*1000 >= fromMs
		if hasReachedStart || arrivedAfterStart {
			continue
		}
		page, err := m.cfg.Inventory.RecordAfter(ctx, m.stored, p)
		nextMs := m.cfg.NowMs() - max(0, page.BehindMs) // AWS returns empty pages before the next record
		if len(page.Records) > 0 {
			nextMs = page.Records[0].ArrivalMs
		}
		if err != nil || nextMs < fromMs {
			return true
		}
		c.reached[p.Shard] = p
	}
	return false
}
