package lag

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/checkpoints"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A rewind of a mapping has two phases. The plan finds the new offset in each shard, and changes nothing. The rewind itself
// then stores these offsets as checkpoints. Both need a paused mapping whose assignment, a gateway's lease on it, is free.

// move is the change of a mapping's checkpoint in one shard.
type move struct {
	mapping    string
	epoch      string // of the free assignment, at the time of the plan
	cursor     *pb.ChannelCursor
	createdMs  int64  // of the shard
	start      uint64 // of the shard's records that have not expired
	nowMs      int64
	generation uint32 // of the mapping
}

// planMappingRewind returns the steps of a rewind. With tumbling windows, it moves each target back to the start of its window.
func (c Cluster) planMappingRewind(ctx context.Context, s *metadata.Stream, m *pb.Mapping, to rewindTarget) ([]Step, error) {
	if m.Standby {
		return nil, Refusal{InUse: true, error: errors.New("the mapping is a standby, so its mirror sets its position: rewind it after the promotion")}
	}
	if m.Enabled {
		return nil, Refusal{InUse: true, error: fmt.Errorf("the mapping is enabled: first run 'shardstream mapping pause %s'", m.Id)}
	}
	assigned, err := c.Assignments().All(ctx, metadata.LevelOf(c.Meta.Brokers))
	if err != nil {
		return nil, err
	} else if assigned[m.Id].Owner != "" {
		return nil, Refusal{InUse: true, error: errors.New(
			"a gateway is still finishing the mapping's last calls: try again when they have returned or timed out")}
	}
	all, err := c.Checkpoints().Load(ctx, m.Id)
	if err != nil {
		return nil, err
	}
	position := func(shard *pb.Shard) uint64 { return metadata.MappingPosition(m, all[m.Id][shard.Number], shard) }
	window := windows{c, s, int64(m.Settings.GetTumblingWindowS()) * 1000}
	// The probe's response starts at the shard's oldest record.
	step := func(p *probe, next, end uint64) Step {
		shard, from, start := p.shard, position(p.shard), p.answer.Start
		return Step{
			Stream: s.Name, Shard: shard.Number, From: offsetText(from), To: offsetText(next), Offset: to.offset(next),
			Before: new(metadata.RecordsIn(shard, max(start, from), end)), After: metadata.RecordsIn(shard, next, end),
			WindowSeconds: new(window.lengthMs / 1000),
			move: &move{
				mapping: m.Id, generation: m.Generation, epoch: assigned[m.Id].Epoch,
				cursor:    &pb.ChannelCursor{Offset: next, Recoveries: uint32(len(shard.Recoveries))},
				createdMs: shard.CreatedMs, start: start, nowMs: p.nowMs,
			},
		}
	}
	if to.Sequence != "" {
		target, err := c.findRecord(ctx, s, to.StreamPosition)
		if err != nil {
			return nil, err
		}
		err = checkShardOrder(s, target.shard, func(shard *pb.Shard) (begun, finished bool) {
			return position(shard) > 0, metadata.EndsAt(shard, position(shard))
		})
		if err != nil {
			return nil, err
		}
		shard, next := target.shard, target.next
		skips := to.After && next >= position(shard) // past a bad record, in a window that is still open
		if window.lengthMs > 0 && !skips {
			aligned, err := window.align(ctx, map[*pb.Shard]uint64{shard: next}, position)
			if err != nil {
				return nil, err
			}
			if to.After && aligned[shard] < next {
				return nil, Refusal{error: errors.New("this record is inside a tumbling window that the mapping has closed, and a part of that " +
					"window would replace its result: leave out after: to repeat the whole window")}
			}
			next = aligned[shard]
		}
		return []Step{step(target.probe, next, target.answer.HighWatermark)}, nil
	}
	if window.lengthMs > 0 && to.At.UnixMilli() > 0 {
		to.At = time.UnixMilli(window.startOf(to.At.UnixMilli()))
	}
	oldest, targets, err := c.findTargets(ctx, listed(s), to)
	if err != nil {
		return nil, err
	}
	next := make(map[*pb.Shard]uint64)
	for shard, p := range targets {
		next[shard] = p.answer.Start
	}
	if window.lengthMs > 0 && !to.Latest {
		if next, err = window.align(ctx, next, position); err != nil {
			return nil, err
		}
	}
	var steps []Step
	for _, shard := range listed(s) {
		steps = append(steps, step(oldest[shard], next[shard], targets[shard].answer.HighWatermark))
	}
	return steps, nil
}

// rewindMapping stores the steps of a plan as checkpoints. It first gives the assignment a new epoch, and leaves it free. A write
// of checkpoints needs the newest epoch (E3), so no previous holder can change the checkpoints once they are loaded here.
//
// The records that the rewind passes count as skipped. Those that had already expired ahead of the old checkpoint count as
// expired.
func (c Cluster) rewindMapping(ctx context.Context, steps []Step) error {
	id := steps[0].move.mapping
	source, m := c.Meta.Mapping(id)
	if m == nil || m.Enabled {
		return errors.New("the mapping was resumed or deleted after the plan; nothing was changed")
	}
	if m.Generation != steps[0].move.generation {
		return errors.New("a mirror has replaced the mapping's stream after the plan; nothing was changed")
	}
	epoch, err := c.Assignments().Take(ctx, id, steps[0].move.epoch, "")
	if errors.Is(err, ownstore.ErrNoTable) { // a recovery has lost it; an operator's certificate can't create tables
		if err = c.OwnStore().Create(ctx); err == nil {
			epoch, err = c.Assignments().Take(ctx, id, steps[0].move.epoch, "")
		}
	}
	if err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	all, err := c.Checkpoints().Load(ctx, id)
	if err != nil {
		return err
	}
	var moved []*pb.MappingCheckpoint
	for _, s := range steps {
		c := checkpoints.OfGeneration(cmp.Or(all[id][s.Shard], &pb.MappingCheckpoint{Shard: s.Shard}), m.Generation)
		from, to := metadata.MappingPosition(m, c, source.Shard(s.Shard)), s.move.cursor.Offset
		c.Totals = cmp.Or(c.Totals, &pb.MappingTotals{})
		c.Totals.Skipped += to - min(to, max(from, s.move.start))
		if from < s.move.start && !metadata.MappingStartsAtOldest(m, c, source.Shard(s.Shard)) { // the rewind must not hide this loss
			c.Totals.Expired += s.move.start - from
			c.ExpiredMs = s.move.nowMs
		}
		c.Version++
		c.Cursor, c.ShardCreatedMs = s.move.cursor, s.move.createdMs
		if c.Error != nil {
			c.Error.Failures = 0
		}
		moved = append(moved, c)
	}
	if err := c.Checkpoints().Save(ctx, id, epoch, moved...); err != nil {
		return fmt.Errorf("the rewind may be incomplete: %w; retry it while the mapping is paused", err)
	}
	return nil
}
