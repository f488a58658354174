package streamrestore

import (
	"context"
	"fmt"
	"maps"

	"shardstream/metadata"
	"shardstream/stream"
)

// positions has the positions of deliveries in a backup, by id and shard.
type positions map[string]map[uint32]metadata.Position

// starts returns the offsets at which the deliveries continue in the new stream, by their ids in the backup and by shard.
// A position beyond the restored records becomes the end of the copy, so that its delivery skips no new record.
func (r *Restore) starts(ctx context.Context) (map[string]map[uint32]uint64, error) {
	all, err := r.live.positions(ctx)
	// The stream was deleted. The deliveries that the later backup still has take their newer positions from it.
	if err == nil && r.live != r.chosen {
		var later positions
		later, err = r.chosen.positions(ctx)
		maps.Copy(all, later)
	}
	starts := make(map[string]map[uint32]uint64)
	for id, byShard := range all {
		starts[id] = make(map[uint32]uint64)
		for _, s := range r.shards {
			starts[id][s.meta.Number] = s.newOffset(byShard[s.meta.Number].Resume(s.meta).Offset)
		}
	}
	return starts, err
}

// positions returns the positions of the stream's deliveries. It starts with those in the metadata, and overrides them with
// those in the ledgers of the queues and of the lease store, which has the checkpoints of mappings.
func (s snapshot) positions(ctx context.Context) (positions, error) {
	all := make(positions)
	_, view := s.Metadata()
	for _, d := range view.Deliveries(s.stream) {
		all[d.ID] = make(map[uint32]metadata.Position)
		for _, sh := range s.stream.Shards {
			if offset, isKnown := d.Position(sh); isKnown {
				all[d.ID][sh.Number] = metadata.PositionIn(sh, offset)
			}
		}
	}
	if err := s.addQueuePositions(ctx, all); err != nil {
		return all, err
	}
	return all, s.addMappingPositions(ctx, all)
}

// replay passes the entries of a ledger to apply, which reports whether an entry is valid.
func (s snapshot) replay(ctx context.Context, ledger uint64, apply func(entry []byte) bool) error {
	stored, err := s.Shard(ctx, stream.ShardID{Stream: stream.StreamID(ledger)})
	if err != nil {
		return err
	}
	return stored.Batches(ctx, stored.Start, func(b stream.Batch) error {
		b, err := b.Plain()
		if err != nil {
			return err
		}
		for offset, record := range b.Records() {
			if !apply(record.Data) {
				return fmt.Errorf("this release can't read entry %d of ledger %s in the backup %s", offset, b.Shard(), s.Name())
			}
		}
		return nil
	})
}
